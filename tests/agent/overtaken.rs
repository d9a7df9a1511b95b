//! A delegated key changes the title between the read and the submission of every attempt at an edit.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use torrens_client::edit::{Applied, Edit, EditError};
use torrens_client::internal::edit::{Editor, Options, Place, Plan, Reading};
use torrens_client::seen::Seen;
use torrens_client::signer::{Signer, sign_by_all};
use torrens_client::{Client, Cluster};
use torrens_registry::directory::operation::{Operation, SignedOperation};
use torrens_registry::directory::update::Records;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

use crate::support::owner::{NAME, Owner};

struct Overtaken<'a> {
    client: &'a Client,
    keys: &'a [Signer; 2],
    options: Options,
    edit: Edit,
    before: Records,
    attempts: Cell<u8>,
    is_guarded: Option<bool>,
}

fn name(label: &str) -> Name {
    Name::parse_international(&format!("{label}{NAME}")).unwrap()
}

fn txt(letter: u8, length: u8) -> Rrset {
    Rrset::new(Rtype::TXT, 60, vec![[&[length][..], &vec![letter; length.into()]].concat()])
}

impl Editor for Overtaken<'_> {
    type Error = EditError;

    fn options(&self) -> Options {
        self.options
    }

    fn scope(&self) -> Option<Vec<Place>> {
        None
    }

    async fn plan(&mut self) -> Result<Reading<EditError>, EditError> {
        let read = self.client.title_at(&name(""), &[]).await?;
        let (title, changes) = (read.body.unwrap(), self.edit.changes(&self.before));
        let sequence = Some(title.sequence);
        let plan =
            Plan { intent: self.edit.intent(), ..Plan::new(title, read.agreed_time, changes, self.before.clone()) };
        Ok(Reading { sequence, plan: Ok(Some(plan)) })
    }

    async fn approve(&self, _: &Operation) -> Result<(), EditError> {
        self.attempts.set(self.attempts.get() + 1);
        let ((contested, _), _) = self.before.first_key_value().unwrap();
        let edit = Edit::default().add(contested.clone(), txt(b'd', self.attempts.get()));
        self.client.edit(&name(""), &edit, &[&self.keys[1]]).await.map(drop)
    }

    fn sign(&self, operation: Operation) -> Result<SignedOperation, EditError> {
        sign_by_all(operation, &[&self.keys[0]])?.ok_or(EditError::NoSigner)
    }

    async fn committed(&mut self, _: &Plan, applied: Applied) {
        self.is_guarded = Some(applied.is_guarded);
    }
}

#[test]
fn a_delegate_that_overtakes_every_attempt_delays_no_removal() {
    let owner = Owner::start(&[], &[]);
    let server = owner.bed.key("server");
    owner.bed.run(&format!("title protect {NAME} --key alice.key --delegate {server}=@:TXT")).ok();
    let keys = ["alice.key", "server.key"].map(|file| Signer::load(owner.bed.file(file).as_ref()).unwrap());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let client = Client::new(Cluster::load(&owner.bed.path("cluster.toml")).unwrap(), Seen::in_memory()).long_running();
    // 300 of these records exceed one operation.
    for (case, hosts, attempts) in [("small", 1, 1), ("sealed", 1, 1), ("staged", 300, 2)] {
        let names: Vec<Name> = (0..hosts).map(|host| name(&format!("h{host}.{case}."))).collect();
        let add = names.iter().fold(Edit::default(), |edit, name| edit.add(name.clone(), txt(b'o', 255)));
        runtime.block_on(client.edit(&name(""), &add, &[&keys[0]])).unwrap();

        let edit = names.iter().fold(Edit::default(), |edit, name| edit.remove(name.clone(), txt(b'o', 255)));
        let mut editor = Overtaken {
            client: &client,
            keys: &keys,
            options: Options { is_sealed: case == "sealed", ..Options::default() },
            edit,
            before: names.iter().map(|name| ((name.clone(), Rtype::TXT), txt(b'o', 255))).collect(),
            attempts: Cell::new(0),
            is_guarded: None,
        };
        runtime.block_on(client.run_edit(&name(""), &mut editor)).unwrap();
        assert_eq!((editor.is_guarded, editor.attempts.get()), (Some(true), attempts), "{case}");

        owner.bed.await_execution(0..4);
        let records = owner.records();
        let count = |text: &str| {
            records.iter().filter(|line| line.contains(&format!(".{case}.")) && line.contains(text)).count()
        };
        assert_eq!([count("\"o"), count("\"d")], [0, attempts.into()], "{case}");
    }
}

/// The delegate inflates four RRsets beyond one operation, and writes during each command and between any two.
#[test]
#[ignore = "long"]
fn every_way_to_remove_a_record_works_while_a_delegate_floods() {
    const HOSTS: [&str; 4] = ["a.", "b.", "c.", "d."];
    let owner = Owner::start(&[], &[]);
    let bed = &owner.bed;
    let [server, other] = ["server", "other"].map(|key| bed.key(key));
    bed.run(&format!("title protect {NAME} --key alice.key --delegate {server}=@:TXT --delegate {other}=@:TXT")).ok();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let client = Client::new(Cluster::load(&bed.path("cluster.toml")).unwrap(), Seen::in_memory()).long_running();
    let [alice, server] = ["alice.key", "server.key"].map(|file| bed.file(file));
    let edit = |key: &str, edit: Edit| {
        runtime.block_on(client.edit(&name(""), &edit, &[&Signer::load(key.as_ref()).unwrap()])).unwrap();
    };
    let at_each = |step: &dyn Fn(Edit, Name) -> Edit| HOSTS.map(name).into_iter().fold(Edit::default(), step);
    let interfere = |length| edit(&server, Edit::default().add(name("a."), txt(b'd', length)));
    let junk = (0..75).map(|number| [&[255][..], format!("{number:0255}").as_bytes()].concat());
    let inflated = Rrset::new(Rtype::TXT, 60, junk.chain([vec![1, b'o']]).collect());

    let run = |options: &str| {
        bed.run_with(&format!("title remove {NAME} {options}"), &["a TXT o", "b TXT o", "c TXT o", "d TXT o"]).ok()
    };
    for route in
        ["--key alice.key", "--key alice.key --sealed", "--key other.key", "draft", "preview", "agent", "library"]
    {
        edit(&server, at_each(&|edit, name| edit.set(name, inflated.clone())));
        bed.await_execution(0..4);
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| (2..20).take_while(|_| !is_done.load(Ordering::Relaxed)).for_each(interfere));
            match route {
                "draft" => {
                    let draft = run(&format!("--key alice.key --cosigner {other}"));
                    let draft = draft.split_whitespace().find(|word| word.starts_with("torrens-operation:")).unwrap();
                    interfere(1);
                    bed.run(&format!("title sign {draft} --key other.key --yes")).ok();
                }
                // `torrens ui` runs these two commands.
                "preview" => {
                    let preview: serde_json::Value =
                        serde_json::from_str(&run("--key alice.key --dry-run --json")).unwrap();
                    interfere(1);
                    run(&format!("--key alice.key --only-if {}", preview["fingerprint"].as_str().unwrap()));
                }
                "agent" => {
                    let lines = HOSTS.map(|host| format!("update delete {} TXT o", name(host)));
                    owner.update("nsupdate", "-v", &lines.join("\n")).ok();
                }
                "library" => edit(&alice, at_each(&|edit, name| edit.remove(name, txt(b'o', 1)))),
                options => drop(run(options)),
            }
            is_done.store(true, Ordering::Relaxed);
        });
        bed.await_execution(0..4);
        let records = owner.records();
        let counts = ["\"o", "\"0"].map(|text| records.iter().filter(|line| line.contains(text)).count());
        assert_eq!(counts, [0, 300], "{route}");
    }
}
