//! The steps that the inviter and the invitees share.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::json;
use zeroize::Zeroizing;

use super::home::{Home, Identity, Location};
use super::machine::{Machine, choose_service};
use super::questions::{ask, ask_once};
use super::{SetupArgs, failure, progress};
use crate::cli::operators::delegation::new_zone::is_declared;
use crate::cli::operators::network::{
    MachineArgs, UNLOCKED, check_creation_time, check_root_share, move_root_share, published_fingerprint,
    root_share_file, wrong,
};
use crate::cli::operators::setup::{key_copy, service};
use crate::cli::support::output::{Failure, Report};
use torrens_ceremony::Plan;
use torrens_client::Cluster;
use torrens_client::shell::shell_word;
use torrens_server::config::root_share::ShareFile;
use torrens_server::config::{plan, root_share};
use torrens_server::internal::checks::{self, Evidence};
use torrens_server::internal::setup::Answers;
use torrens_server::internal::{Progress, ceremony_progress, trusted_file};
use torrens_server::node::ceremony::{cluster_file, zone_file_stem};
use torrens_server::node::join::{Join, clean_up};
use torrens_server::node::passphrase;

const ROOT_SHARE: &str = "root-share";

pub(super) fn plan_file(dir: &Path) -> PathBuf {
    dir.join("founding-plan.toml")
}

/// A founder that is ready for the ceremony.
pub(super) struct Founder<'a> {
    machine: &'a MachineArgs,
    home: Home<'a>,
    pub location: Location,
    pub identity: Identity,
    /// The plan whose keys this member accepted in an interrupted run. Its cluster may exist, so it is final.
    pub agreed: Option<Plan>,
    pub root_share: PathBuf,
    setup: Machine<'a>,
}

/// What remains after the ceremony.
pub(super) struct Installation<'a> {
    dir: &'a Path,
    /// The destination of the root share, unless it has been moved.
    root_share: Option<PathBuf>,
    /// The root share's passphrase, if this run has it.
    passphrase: Option<Zeroizing<String>>,
    setup: Machine<'a>,
}

impl<'a> Founder<'a> {
    /// Checks the machine and asks all questions. Only then does it generate the member's own keys.
    pub fn prepare(machine: &'a MachineArgs, args: &SetupArgs) -> Result<Self, Failure> {
        let (dir, home) = (&machine.dir, Home::open(machine)?);
        let agreed = plan::read(&plan_file(dir)).ok().filter(|plan| ceremony_progress(dir, plan) == Progress::Agreed);
        let location = if agreed.is_some() {
            home.locate(&SetupArgs::default())?
        } else {
            home.check_has_no_replica()?;
            home.locate(args)?
        };
        let service = choose_service(dir, args)?;
        let root_share = match &machine.root_share {
            Some(path) => check_root_share(dir, path).map(|()| path.clone()).map_err(wrong)?,
            None => ask_root_share(dir, |path| check_root_share(dir, path))?,
        };
        let copy = key_copy::choose(dir, args.key_copy.as_deref(), Some(&root_share.with_file_name("keys")))?;
        Answers::of(dir).set(ROOT_SHARE, &std::path::absolute(&root_share).map_err(failure)?).map_err(failure)?;
        let identity = home.identity(&location, || {
            if machine.passphrase_file.is_none() {
                progress("A passphrase encrypts these files. Use six or more random words, and keep them offline.");
            }
            passphrase::choose(machine.passphrase_file.as_deref(), None).map(Some)
        })?;
        if identity.passphrase.is_none() {
            progress(&format!("warning: {UNLOCKED}"));
        }
        let setup = Machine::new(machine, service, copy, identity.passphrase.clone())?;
        Ok(Self { machine, home, location, identity, agreed, root_share, setup })
    }

    /// Asks for this machine's addresses again, and writes a new card.
    pub fn correct_addresses(&mut self) -> Result<(), Failure> {
        self.location = self.home.locate_again(&self.location)?;
        self.identity.card = self.home.replace_card(&self.location, &self.identity.keys)?;
        Ok(())
    }

    /// Runs the ceremony of a plan that the operator has confirmed.
    pub async fn generate_keys(self, plan: Plan) -> Result<Installation<'a>, Failure> {
        check_creation_time(&plan)?;
        progress(
            "The keys are generated once all operators have confirmed. A member's peer port is closed until it has.",
        );
        let Identity { keys, passphrase, .. } = self.identity;
        let (home, primes) = (self.machine.dir.clone(), self.machine.primes());
        let join = Join { home, plan: Arc::new(plan), keys: Arc::new(keys), listen: None, primes };
        join.run_locked(&self.location.listen, passphrase.as_deref().map(String::as_str), &progress)
            .await
            .map_err(failure)?;
        Ok(Installation { dir: &self.machine.dir, root_share: Some(self.root_share), passphrase, setup: self.setup })
    }
}

fn ask_root_share(dir: &Path, check: impl Fn(&Path) -> Result<(), String>) -> Result<PathBuf, Failure> {
    let parse = |answer: &str| {
        let path = root_share_file(answer.into());
        if path.extension().is_none() {
            return Err("expected an existing directory, or a new file such as /media/usb/root-share.key".into());
        }
        check(&path).map(|()| path)
    };
    let question = "Removable storage for your share of the root CA key, such as /media/usb";
    match service::is_installed(dir) {
        true => ask(question, "--root-share", parse),
        false => ask_once(&Answers::of(dir), question, ROOT_SHARE, parse),
    }
}

impl<'a> Installation<'a> {
    /// Continues after a completed ceremony, provided that its cluster is the expected one.
    pub fn resume(
        machine: &'a MachineArgs,
        args: &SetupArgs,
        is_expected: impl FnOnce(&Cluster) -> bool,
    ) -> Result<Self, Failure> {
        let dir = &machine.dir;
        if !plan_file(dir).exists() || !is_expected(&Cluster::load(&cluster_file(dir))?) {
            return Err(wrong(format!("{} has a replica of another cluster: use another directory", dir.display())));
        }
        progress("The cluster is already founded. Only proposals can change its members, zones and policy now.");
        clean_up(dir).map_err(failure)?;
        let root_share = match &machine.root_share {
            // The destination may already have the copy from an interrupted move.
            None if root_share::in_home(dir).is_some() => Some(ask_root_share(dir, |_| Ok(()))?),
            named => named.clone(),
        };
        let (service, copy) = (choose_service(dir, args)?, key_copy::choose(dir, args.key_copy.as_deref(), None)?);
        Ok(Self { dir, root_share, passphrase: None, setup: Machine::new(machine, service, copy, None)? })
    }

    /// Reads the root share back from its storage, which counts as its first check.
    fn prove_root_share(&self) -> anyhow::Result<()> {
        let Some((path, passphrase)) = self.root_share.as_ref().zip(self.passphrase.as_ref()) else { return Ok(()) };
        let share = ShareFile::read(path, &|| Ok(passphrase.clone()))?;
        checks::record_new(self.dir, &Evidence::of_share_file(&share))
    }

    pub async fn finish(self) -> Result<Report, Failure> {
        let dir = self.dir;
        move_root_share(dir, self.root_share.as_deref())?;
        if let Err(error) = self.prove_root_share() {
            progress(&format!("warning: cannot check the root share: {error:#}"));
        }
        let summary = self.setup.set_up().await?;
        let (file, trust) = (cluster_file(dir), dir.join("trust"));
        let cluster = Cluster::load(&file)?;
        let mut records = String::new();
        for zone in &cluster.zones {
            let path = trust.join(format!("{}.ds", zone_file_stem(&zone.name)));
            records += &fs::read_to_string(&path).map_err(|error| wrong(format!("{}: {error}", path.display())))?;
        }
        // A host name in the new zone does not resolve until the parent delegates it.
        let first = &cluster.replicas[0];
        let port = first.api.rsplit(':').next().and_then(|port| port.parse().ok()).unwrap_or_default();
        let url = shell_word(&format!("http://{}", SocketAddr::new(first.dns.ip(), port)));
        let (fingerprint, earlier_clients) = published_fingerprint(dir, &cluster)?;
        // Earlier clients can run the command in the JSON report, unless it would weaken a post-quantum cluster's.
        let short = if trusted_file(dir) == file { cluster.fingerprint() } else { fingerprint.clone() };
        let command = |fingerprint: &str| format!("torrens trust add {url} --fingerprint \"{fingerprint}\"");
        let is_public =
            plan::read(&plan_file(dir)).is_ok_and(|plan| plan.zones.iter().any(|(zone, _)| is_declared(zone)));
        let parents = match is_public {
            true => {
                "Change nothing at the parent zone yet. `torrens status` prints each step of the delegation.\n".into()
            }
            false => format!(
                "A DS record breaks a domain that is not delegated to this cluster. If a zone has a parent, pass\n\
                 `torrens proposal new delegation ZONE public`, and follow `torrens status`. The first keys are:\n{records}"
            ),
        };
        let text = format!(
            "The cluster is founded.\n{summary}\n\
             {parents}\n\
             Each member publishes this line for name owners:\n{}\n{earlier_clients}\n\n\
             Trust anchors for resolvers and TLS clients are in {}.\n",
            command(&fingerprint),
            trust.display()
        );
        let json = json!({
            "result": "joined", "cluster": file.display().to_string(), "ds": records.lines().collect::<Vec<_>>(),
            "fingerprint": cluster.fingerprint(), "full_fingerprint": cluster.full_fingerprint().marked(),
            "published_fingerprint": fingerprint,
            "trust_command": command(&short), "service": self.setup.service.is_some(),
        });
        Ok(Report::accepted(text, json))
    }
}
