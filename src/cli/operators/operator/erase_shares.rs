//! `torrens operator erase-shares`

use serde_json::json;

use super::copy_keys::CopyArgs;
use crate::cli::operators::setup::service::Service;
use crate::cli::operators::setup::{failure, progress};
use crate::cli::support::output::{Failure, Report};
use torrens_server::node::superseded::{self, Note};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The first epoch change supersedes the founding key shares in secrets.key, and `torrens status` then asks for this command. It
erases them and restarts the packaged replica. With --key-copy, it first verifies that the cluster no longer needs them, and
also replaces and proves your copy of the file. Without that option, it trusts the replica, so keep your copy. It is safe to
repeat, for example for a second copy. The exit code is 1 if the new copy fails its check.

Example:
  torrens operator erase-shares --key-copy /media/usb/keys")]
pub struct Args {
    #[command(flatten)]
    copy: CopyArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let (args, dir) = (&self.copy, &self.copy.dir);
        let copy = if args.key_copy.is_some() { args.prepare()? } else { None };
        let (erased, report) = if let Some(copy) = copy {
            // The note is read only once, so that the replica cannot replace it after the proof.
            let note = Note::read(dir).map_err(failure)?;
            let mut secrets = args.load()?;
            let loss = note.as_ref().map_or(Ok(None), |note| note.erase_from(dir, &mut secrets));
            let loss = loss.map_err(|error| failure(format!("secrets.key {error}")))?;
            let proven = args.prove_loss(&secrets, loss, &copy).await?;
            let erased = note.map_or(Ok(false), |note| note.apply(dir, args.keys(), &|| args.passphrase()));
            let erased = erased.map_err(failure)?;
            let mut report = outcome(erased, "Repeat this for each other copy");
            let (shown, copy_erased) = (copy.directory.display(), copy.loss(&secrets).is_some());
            if copy.is_new() {
                report.text += &format!("{shown} had no copy, so no copy was erased. Check the directory's name.\n");
            } else if copy_erased && !erased {
                report.text = format!("Erased the superseded key shares from the copy in {shown}.\n");
            }
            report.json["copy_erased"] = copy_erased.into();
            (erased, args.write(&copy, &secrets, proven, report))
        } else {
            // As in release 766affaf, this needs neither the cluster nor its ID. The offline copy keeps every share.
            let erased = superseded::erase(dir, args.secrets.directory(dir), &|| args.secrets.passphrase(dir));
            let erased = erased.map_err(failure)?;
            (
                erased,
                Ok(outcome(erased, "Keep your copy of secrets.key, and repeat this with --key-copy DIR to replace it")),
            )
        };
        if let Some(service) = Service::of(dir).filter(|service| erased || service.has_erased_shares()) {
            progress("Restarting the replica.");
            service.restart().map_err(failure)?;
        }
        report
    }
}

fn outcome(erased: bool, advice: &str) -> Report {
    let text = match erased {
        true => format!("Erased the superseded key shares. {advice}.\n"),
        false => "The replica has reported no superseded key shares in its own secrets.key.\n".into(),
    };
    Report::accepted(text, json!({ "result": if erased { "erased" } else { "unchanged" } }))
}
