//! Waits for a requested certificate, validates it and writes its chain.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use futures_util::future::OptionFuture;
use serde_json::json;
use tokio::time::timeout;

use super::TrustAnchor;
use crate::cli::support::cluster::{ClusterArgs, authority_file};
use crate::cli::support::operation::Accepted;
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::replacement::Replacement;
use crate::limits::REQUEST_TIMEOUT_MS;
use torrens_client::input::{self, InputError};
use torrens_client::shell::shell_word;
use torrens_client::{Client, NotConfirmed};
use torrens_registry::ca::Uses;
use torrens_registry::ca::certificate::{addresses, to_pem};
use torrens_registry::directory::operation::Action;
use torrens_registry::protocol::uses_of;
use torrens_zone::name::Name;

/// Writes the certificate that the accepted `action` requested.
pub(in crate::cli) async fn fetch(
    client: &Client,
    cluster: &ClusterArgs,
    accepted: &Accepted,
    action: &Action,
    (file, path): (Replacement, &Path),
) -> Result<Report, Failure> {
    let not_ready =
        |why: &str| Failure::NotConfirmed(format!("accepted at position {}, but {why}", accepted.confirmed.position));
    let requested = match action {
        Action::IssueCertificate { public_key, names } | Action::IssueCertificateFor { public_key, names, .. } => {
            Some((public_key, names, None))
        }
        Action::IssueOneSidedCertificate { public_key, names, side, .. } => {
            Some((public_key, names, Some(uses_of(*side))))
        }
        _ => None,
    };
    let (Some((public_key, names, uses)), Some(position)) = (requested, accepted.certificate) else {
        return Err(not_ready("no certificate was issued"));
    };
    let (roots, cluster) = (authority_file(&cluster.file()?), cluster.option());
    let [out, ca] = [path, &roots].map(|path| shell_word(&path.to_string_lossy()));
    let later = |error: NotConfirmed| {
        let name = shell_word(&names[0].to_string());
        not_ready(&format!(
            "{error}\nTo download it later:\n  torrens cert fetch {name} --position {position} --out {out}{cluster}"
        ))
    };
    // A visible outcome means that the certificate is signed, so CAs that are read from now on are not older than it.
    let read_authorities = || timeout(Duration::from_millis(REQUEST_TIMEOUT_MS), client.authorities());
    let authorities = OptionFuture::from(accepted.confirmed.visible.then(read_authorities));
    let (leaf, authorities) = tokio::join!(client.certificate(position), authorities);
    let leaf = leaf.map_err(later)?.body.der;
    let mut authority = TrustAnchor::new(client.cluster(), uses)?;
    match authorities {
        Some(Ok(Ok(set))) if set.body.chains_of(&leaf).is_some() => authority.current = Some(set.body),
        _ => authority.update_for(client, &leaf).await.map_err(later)?,
    }
    let at = authority.validation_time(&leaf, accepted.confirmed.outcome.agreed_time);
    authority
        .check(&leaf, public_key, names, at)
        .map_err(|what| InputError::new(&roots, None, format!("the issued certificate {what}")))?;
    file.finish(&authority.chain(&leaf))?;

    let (option, names): (_, Vec<String>) = match addresses(&leaf) {
        Some(addresses) => ("-verify_ip", addresses.iter().map(IpAddr::to_string).collect()),
        None => ("-verify_hostname", names.iter().map(Name::to_string).collect()),
    };
    let purpose = if uses == Some(Uses::Clients) { "sslclient" } else { "sslserver" };
    let host = shell_word(names[0].trim_end_matches('.'));
    let mut report = accepted.report(&format!(
        "Wrote the certificate for {} to {out}. To verify it:\n  \
         openssl verify -x509_strict -purpose {purpose} {option} {host} -CAfile {ca} \\\n    -untrusted {out} {out}\n",
        names.join(", ")
    ));
    if input::read_text(&roots).is_ok_and(|roots| !roots.contains(&to_pem(authority.path(&leaf).root))) {
        report.text += &format!("{ca} lacks this chain's root. To add it:\n  torrens trust refresh{cluster}\n");
    }
    report.json["chain"] = path.display().to_string().into();
    report.json["names"] = json!(names);
    Ok(report)
}
