//! Checks that a verified receipt shows a file's digest in a title's history.

use std::path::Path;

use data_encoding::HEXLOWER;
use serde_json::json;

use super::signed::unproven;
use crate::cli::support::file_digest::digest_of;
use crate::cli::support::output::{Failure, Report, date};
use torrens_client::receipt::Fact;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::title::Event;
use torrens_zone::name::Name;

struct Notarisation<'a> {
    title: &'a Name,
    signer: PublicKey,
    time: Timestamp,
    position: u64,
}

/// Adds the finding to `report`, which describes the receipt, or replaces it with a refusal.
pub(super) fn verify(fact: &Fact, receipt: &Path, data: &Path, mut report: Report) -> Result<Report, Failure> {
    let (digest, file) = (digest_of(data)?, data.display());
    let Notarisation { title, signer, time, position } = match find(fact, digest) {
        Ok(found) => found,
        Err(why) => return Ok(unproven(receipt, &format!("it does not cover {file}: {why}"))),
    };
    let finding = format!(
        "{title} notarised {file} at {}, log position {position}, with the key {signer}.\n\
         The name may have changed owners since.\n\n",
        date(time)
    );
    report.text.insert_str(0, &finding);
    report.json["sha256"] = HEXLOWER.encode(&digest).into();
    report.json["notarised"] =
        json!({ "name": title.to_string(), "signer": signer.to_string(), "time": time, "position": position });
    Ok(report)
}

/// The earliest accepted notarisation of `digest`.
fn find(fact: &Fact, digest: [u8; 32]) -> Result<Notarisation<'_>, &'static str> {
    match fact {
        Fact::Operation { outcome, .. } if outcome.result.is_err() => Err("the operation was refused"),
        Fact::Operation { operation: Some(signed), outcome, .. } => match signed.operation.action {
            Action::Notarise { digest: recorded } if recorded == digest => Ok(Notarisation {
                title: &signed.operation.title,
                signer: signed.signer,
                time: outcome.time,
                position: outcome.position,
            }),
            Action::Notarise { .. } => Err("the notarised file has different contents"),
            _ => Err("the operation did not notarise a file"),
        },
        Fact::History(title, entries) => {
            let entry = entries.iter().find(|entry| entry.event == Event::Notarised { digest });
            let entry = entry.ok_or("the history has no file with these contents")?;
            Ok(Notarisation { title: &title.name, signer: entry.signer, time: entry.time, position: entry.position })
        }
        Fact::Operation { operation: None, .. } | Fact::Title(_) | Fact::Free(_) => {
            Err("this kind of receipt has no file digests; get one with `torrens title prove --history`")
        }
    }
}
