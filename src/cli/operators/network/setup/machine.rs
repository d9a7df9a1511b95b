//! Applies the [set-up](crate::cli::operators::setup) to a new member.

use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use super::questions::{can_ask, report_stored};
use super::{SetupArgs, failure, progress};
use crate::cli::operators::network::MachineArgs;
use crate::cli::operators::secrets::SecretsArgs;
use crate::cli::operators::setup::key_copy::{self, KeyCopy};
use crate::cli::operators::setup::service::{self, Service};
use crate::cli::operators::setup::{backups, pin};
use crate::cli::operators::systemd::run;
use crate::cli::support::output::Failure;
use crate::cli::support::packaged::{DIR, KEYS};
use torrens_client::internal::post_quantum;
use torrens_client::shell::shell_word;
use torrens_core::internal::ApprovalKey;
use torrens_server::internal::checks::{self, Evidence, Item};
use torrens_server::internal::setup::Answers;

/// Checks that the services can be started later. Returns `None` if they do not apply.
pub(super) fn choose_service(dir: &Path, args: &SetupArgs) -> Result<Option<Service>, Failure> {
    if args.no_service {
        return Ok(None);
    }
    if !service::is_packaged(dir) {
        let requirements = format!("the package, systemd and the directory {DIR}");
        if args.backups.is_some() {
            return Err(failure(format!("--backups needs {requirements}")));
        }
        progress(&format!("This command will not start the replica, because that needs {requirements}."));
        return Ok(None);
    }
    let mut service = Service::of(dir).ok_or_else(|| failure("run this command as root, or pass --no-service"))?;
    let is_installed = service::is_installed(dir);
    if is_installed && !dir.join("replica.toml").exists() {
        return Err(failure(format!(
            "{KEYS}/secrets.key has the keys of another member. Move it to safe storage, or restore that member with \
             `torrens operator recover`"
        )));
    }
    if run("timedatectl", &["show", "--value", "--property=NTPSynchronized"]).is_ok_and(|answer| answer == "no") {
        progress("warning: this machine's clock is not synchronized: enable NTP");
    }
    if args.backups.is_some() || !backups::are_enabled() {
        let answers = Answers::of(dir);
        let known = args.backups.clone().or_else(|| {
            let stored = answers.get::<PathBuf>(backups::OPTION).filter(|it| !is_installed || backups::is_safe(it));
            stored.inspect(|path| report_stored(backups::OPTION, &path.to_string_lossy()))
        });
        let destination = backups::choose(known.as_deref(), can_ask())?;
        answers.set(backups::OPTION, &destination).map_err(failure)?;
        service.backups = Some(destination);
    }
    Ok(Some(service))
}

/// What to do on this machine once the member has its keys.
pub(super) struct Machine<'a> {
    args: &'a MachineArgs,
    pub service: Option<Service>,
    key_copy: Option<KeyCopy>,
}

impl<'a> Machine<'a> {
    /// Asks for a passphrase if the copy needs one.
    pub fn new(
        args: &'a MachineArgs,
        service: Option<Service>,
        copy: Option<PathBuf>,
        passphrase: Option<Zeroizing<String>>,
    ) -> Result<Self, Failure> {
        let key_copy = copy.map(|directory| {
            Answers::of(&args.dir).set(key_copy::OPTION, &directory)?;
            KeyCopy::prepare(directory, args.passphrase_file.as_deref(), passphrase)
        });
        Ok(Self { args, service, key_copy: key_copy.transpose().map_err(failure)? })
    }

    /// With the service, returns when the replica is ready and has a backup. The text says what is left to do.
    pub async fn set_up(&self) -> Result<String, Failure> {
        let dir = &self.args.dir;
        Answers::of(dir).require_backups().map_err(failure)?;
        // A failure of the removable storage must not keep the member out of service.
        if let Some(Err(Failure::Usage(error))) = self.key_copy.as_ref().map(|copy| self.copy_keys(copy)) {
            progress(&format!("warning: {error}"));
        }
        let copy = match checks::is_proved(dir, Item::KeyCopy) {
            true => "Your encrypted copy of secrets.key has passed its check: keep it offline.\n",
            false => "A restore needs secrets.key: copy it to offline storage with `torrens operator copy-keys`.\n",
        };
        let Some(service) = &self.service else {
            let dir = shell_word(&dir.to_string_lossy());
            return Ok(format!(
                "{copy}Start the replica, and schedule `torrens backup`:\ntorrens replica --dir {dir}\n"
            ));
        };
        service::install_keys().and_then(|()| service.start()).map_err(failure)?;
        if let Some(copy) = &self.key_copy
            && let Err(error) = pin::copy(Path::new(KEYS), &copy.directory, dir)
        {
            progress(&format!("warning: {error:#}"));
        }
        service::wait_until_ready().await.map_err(failure)?;
        progress("making a backup");
        backups::make().map_err(failure)?;
        Ok(format!("The replica is running, and backups are automatic. {copy}"))
    }

    fn copy_keys(&self, copy: &KeyCopy) -> Result<(), Failure> {
        let dir = &self.args.dir;
        let secrets = SecretsArgs { keys: None, passphrase_file: self.args.passphrase_file.clone() }.load(dir)?;
        if !checks::is_proved(dir, Item::ApprovalKey) {
            let key = ApprovalKey::online(&secrets.identity, dir.join(post_quantum::FILE).exists());
            let evidence = Evidence::ApprovalKey { key: key.public(), note: None };
            checks::record_new(dir, &evidence).map_err(failure)?;
        }
        copy.write(dir, &secrets, None).map_err(failure)?.map_or(Ok(()), |objection| Err(failure(objection)))
    }
}
