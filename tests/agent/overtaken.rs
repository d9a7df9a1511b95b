//! A delegated key changes the title between the read and the submission of every attempt at an edit.

use std::cell::Cell;

use torrens_client::edit::{Applied, Edit, EditError};
use torrens_client::internal::edit::{Editor, Options, Place, Plan, Reading};
use torrens_client::seen::Seen;
use torrens_client::signer::{Signer, sign_by_all};
use torrens_client::{Client, Cluster};
use torrens_registry::directory::operation::{Operation, SignedOperation};
use torrens_registry::directory::update::Records;
use torrens_registry::internal::access::Condition;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

use crate::support::owner::{NAME, Owner};

struct Overtaken<'a> {
    client: &'a Client,
    keys: &'a [Signer; 2],
    edit: Edit,
    before: Records,
    conditions: Option<Vec<Condition>>,
    attempts: Cell<u8>,
    is_applied: bool,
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
        Options::default()
    }

    fn scope(&self) -> Option<Vec<Place>> {
        None
    }

    async fn plan(&mut self) -> Result<Reading<EditError>, EditError> {
        let read = self.client.title_at(&name(""), &[]).await?;
        let (title, changes) = (read.body.unwrap(), self.edit.changes(&self.before));
        let (sequence, conditions) = (Some(title.sequence), self.conditions.clone());
        let plan = Plan { conditions, ..Plan::new(title, read.agreed_time, changes, self.before.clone()) };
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
        self.is_applied = applied.is_guarded;
    }
}

#[test]
fn a_delegate_that_overtakes_every_attempt_delays_no_deletion() {
    let owner = Owner::start(&[], &[]);
    let server = owner.bed.key("server");
    owner.bed.run(&format!("title protect {NAME} --key alice.key --delegate {server}=@:TXT")).ok();
    let keys = ["alice.key", "server.key"].map(|file| Signer::load(owner.bed.file(file).as_ref()).unwrap());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let client = Client::new(Cluster::load(&owner.bed.path("cluster.toml")).unwrap(), Seen::in_memory()).long_running();
    // 300 of these records exceed one operation.
    for (case, hosts, is_conditional, attempts) in
        [("small", 1, false, 2), ("staged", 300, false, 2), ("if", 1, true, 17)]
    {
        let names: Vec<Name> = (0..hosts).map(|host| name(&format!("h{host}.{case}."))).collect();
        let add = names.iter().fold(Edit::default(), |edit, name| edit.add(name.clone(), txt(b'o', 255)));
        runtime.block_on(client.edit(&name(""), &add, &[&keys[0]])).unwrap();

        let mut edit = names.iter().fold(Edit::default(), |edit, name| edit.delete(name.clone(), Rtype::TXT));
        if is_conditional {
            edit = edit.add(names[0].clone(), txt(b'n', 1));
        }
        let mut editor = Overtaken {
            client: &client,
            keys: &keys,
            edit,
            before: names.iter().map(|name| ((name.clone(), Rtype::TXT), txt(b'o', 255))).collect(),
            conditions: is_conditional.then(|| vec![Condition::Present(names[0].clone(), Some(Rtype::TXT))]),
            attempts: Cell::new(0),
            is_applied: false,
        };
        runtime.block_on(client.run_edit(&name(""), &mut editor)).unwrap();
        assert_eq!((editor.is_applied, editor.attempts.get()), (true, attempts), "{case}");

        owner.bed.await_execution(0..4);
        let records = owner.records();
        let count = |text: &str| {
            records.iter().filter(|line| line.contains(&format!(".{case}.")) && line.contains(text)).count()
        };
        assert_eq!([count("\"o"), count("\"d"), count("\"n")], [0, attempts.into(), is_conditional.into()], "{case}");
    }
}
