//! Registers a name, gives it an address, and looks the address up with DNSSEC validation.
//!
//! ```sh
//! torrens key generate --out alice.key
//! cargo run -p torrens-client --example register -- demo/cluster.toml alice.key alice.names.example 192.0.2.1
//! ```

use std::error::Error;
use std::net::Ipv4Addr;

use torrens_client::{Client, Cluster, Name, Rrset, Rtype, edit::Edit, seen::Seen, signer::Signer};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [cluster, key, name, address] = arguments.as_slice() else {
        return Err("usage: register CLUSTER_FILE KEY_FILE NAME IPV4_ADDRESS".into());
    };
    let cluster = Cluster::load(cluster.as_ref())?;
    // The saved state lets the client reject stale replies and former members.
    let seen = Seen::of_user(&cluster);
    let (client, key) = (Client::new(cluster, seen), Signer::load(key.as_ref())?);
    let served = publish(&client, &key, &Name::parse_international(name)?, address.parse()?).await?;
    println!("{name} has the address {served}");
    Ok(())
}

/// Returns the address that the cluster serves afterwards.
pub async fn publish(client: &Client, key: &Signer, name: &Name, address: Ipv4Addr) -> Result<Ipv4Addr> {
    client.owner(name, &[key]).register(None)?.submit().await?;
    let rrset = Rrset::new(Rtype::A, 300, vec![address.octets().to_vec()]);
    client.edit(name, &Edit::default().add(name.clone(), rrset), &[key]).await?;

    let zone = client.find_zone(name).await.ok_or("the name is not in a zone of this cluster")?;
    let served = client.look_up(zone, name, Rtype::A).await.ok_or("no replica serves a signed address")?;
    let rdata = served.rdatas().first().ok_or("the RRset is empty")?;
    Ok(<[u8; 4]>::try_from(rdata.as_slice())?.into())
}
