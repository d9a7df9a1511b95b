//! Enrols a device: creates its key, registers its name, gives it an address, and resolves that with DNSSEC validation.
//!
//! ```sh
//! cargo run -p torrens-client --example register -- demo/cluster.toml bob.key bob.names.example 192.0.2.1
//! ```

use std::error::Error;
use std::path::Path;

use torrens_client::{Client, Cluster, Name, Rtype, edit::Edit, owner, seen::Seen, signer::Signer};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [cluster, key, name, address] = arguments.as_slice() else {
        return Err("usage: register CLUSTER_FILE KEY_FILE NAME IPV4_ADDRESS".into());
    };
    let cluster = Cluster::load(cluster.as_ref())?;
    // The saved state lets the client reject stale replies and former members.
    let seen = Seen::of_user(&cluster);
    let client = Client::new(cluster, seen);
    let served = enrol(&client, key.as_ref(), &Name::parse_international(name)?, address).await?;
    println!("{name} has the address {}", served.join(", "));
    Ok(())
}

/// Returns the addresses that the cluster serves afterwards.
pub async fn enrol(client: &Client, file: &Path, name: &Name, address: &str) -> Result<Vec<String>, owner::Error> {
    let key = if file.exists() { Signer::load(file)? } else { Signer::create_post_quantum(file)? };
    let owner = client.owner(name, &[&key]);
    if client.title(name).await?.body.is_none() {
        owner.register(None)?.submit().await?;
    }
    let edit = Edit::default().set_text(name, &format!("@ 300 A {address}"))?;
    owner.edit(edit).await?.submit().await?;
    client.resolve(name, Rtype::A).await
}
