//! A name's life through the client library.

use std::fs;
use std::time::Duration;

use super::Scene;
use torrens_client::edit::Edit;
use torrens_client::internal::EventKind;
use torrens_client::owner::{
    Accepted, Cancel, Draft, Entry, Error, Holder, Kind, Order, Outcome, Reason, Replace, Request,
};
use torrens_client::{Client, Cluster, DeedError, Name, Purpose, Rrset, Rtype, input, seen::Seen, signer::Signer};
use torrens_registry::internal::access::{AccessRequest, Removal};

fn open(scene: &Scene) -> (Client, Name, [Signer; 3]) {
    let client = Client::new(Cluster::load(&scene.bed.path("cluster.toml")).unwrap(), Seen::in_memory());
    let keys = ["a.key", "b.key", "new.key"].map(|file| Signer::load(scene.bed.file(file).as_ref()).unwrap());
    (client, Name::parse("case-library.names.example.", None).unwrap(), keys)
}

async fn accepted(request: Request<'_>) -> Result<Accepted, Error> {
    let preview = request.preview().clone();
    let Outcome::Accepted(accepted) = request.submit().await? else { panic!("not submitted") };
    assert_eq!((&preview.added, &preview.removed), (&accepted.change.added, &accepted.change.removed));
    Ok(*accepted)
}

fn kinds(entries: &[Entry]) -> Vec<Kind> {
    entries.iter().map(|entry| entry.kind).collect()
}

/// Programs spawn these futures, so they must be `Send`.
fn run(future: impl Future<Output = Result<(), Error>> + Send) {
    tokio::runtime::Runtime::new().unwrap().block_on(Box::pin(future)).unwrap();
}

#[test]
fn a_program_manages_a_name_with_typed_requests() {
    let scene = Scene::start("");
    let (client, name, [alice, bob, new]) = open(&scene);
    let login = fs::read_to_string(scene.bed.file("id1.pub")).unwrap();
    let csr = input::read_der(scene.bed.file("tls.csr").as_ref(), &["CERTIFICATE REQUEST"]).unwrap();
    run(async {
        let (seller, owner) = (client.owner(&name, &[&alice]), client.owner(&name, &[&bob]));
        assert!(matches!(seller.transfer(bob.public()).await, Err(Error::NoSuchTitle(_))));
        accepted(seller.register(None)?).await?;
        assert!(matches!(owner.register(None)?.submit().await, Err(Error::Refused(it)) if it.code == "name-taken"));

        let jointly = seller.clone().cosigners(&[new.public()]);
        let Outcome::Draft(draft) = jointly.transfer(bob.public()).await?.submit().await? else { panic!("no draft") };
        let mut draft = Draft::parse(&draft.to_string()).unwrap();
        assert!(matches!(draft.submit(&client).await, Err(Error::MissingSignatures(keys)) if keys == [new.public()]));
        assert!(draft.sign(&new)?);
        draft.submit(&client).await?;
        let acceptance = owner.accept(None, false).await?;
        let consent = r#"_validation-persist TXT "names.example; accounturi=https://ca.example/acme/account/a""#;
        let consent = Edit::default().add_text(&name, consent)?;
        client.edit(&name, &consent, &[&alice]).await?;
        acceptance.submit().await?;
        assert!(matches!(client.edit(&name, &consent, &[&bob]).await, Err(Error::Withdrawn(_))));

        let order = Order::from_csr(&csr, vec![name.clone()])?;
        let issued = accepted(owner.issue_certificate(&order)).await?;
        assert!(client.issued_chain(&order, &issued.confirmed).await?.starts_with("-----BEGIN CERTIFICATE"));
        let access = client.access(&name).await?;
        assert_eq!(kinds(&access), [Kind::Owner, Kind::Certificate]);
        accepted(owner.revoke_certificate(&access[1].id, Reason::Superseded).await?).await?;

        accepted(owner.publish_key(&name, Purpose::SshUser, None, login.as_bytes()).await?).await?;
        let key = client.look_up_keys(&name, Purpose::SshUser, None, None).await.unwrap().remove(0).key;
        assert!(login.starts_with(&key));
        accepted(owner.remove_access(&[Holder::new(&login)]).await?.request().await?).await?;
        assert!(matches!(owner.remove_access(&[Holder::new(&login)]).await, Err(Error::NoAccess(0))));
        // Another division into strings is the same key.
        let text = key.as_bytes().chunks(10).flat_map(|part| [&[part.len() as u8], part].concat()).collect();
        let copy = Edit::default().add(name.child(b"_ssh-user").unwrap(), Rrset::new(Rtype::TXT, 60, vec![text]));
        assert!(matches!(client.edit(&name, &copy, &[&bob]).await, Err(Error::Withdrawn(_))));
        accepted(owner.edit(copy.restoring()).await?).await?;

        let mut theft = owner.report_theft(bob.public(), &new, &[]).await?;
        assert!(theft.keep_own().await.is_err());
        let removed = accepted(theft.request().await?).await?.change.removed;
        assert_eq!(kinds(&removed), [Kind::Owner, Kind::PublishedKey(Purpose::SshUser)]);
        Ok(())
    });
}

#[test]
fn a_program_changes_keys_and_verifies_the_deed() {
    let mut scene = Scene::start("");
    let (client, name, [alice, bob, new]) = open(&scene);
    let www = name.child(b"www").unwrap();
    run(async {
        let owner = client.owner(&name, &[&alice]);
        accepted(owner.register(None)?).await?;
        accepted(owner.delegate(bob.public(), &www, &[Rtype::TXT]).await?).await?;
        assert!(client.resolve(&www, Rtype::TXT).await?.is_empty());
        client.edit(&name, &Edit::default().add_text(&name, r#"www TXT "a b""#)?, &[&bob]).await?;
        assert_eq!(client.resolve(&www, Rtype::TXT).await?, [r#""a b""#]);

        accepted(owner.transfer(bob.public()).await?).await?;
        accepted(owner.cancel(Cancel::Pending).await?).await?;
        assert!(client.title(&name).await?.body.unwrap().offered_to.is_none());
        let stranger = client.owner(&name, &[&bob]).cosigners(&[new.public()]);
        let Outcome::Draft(mut draft) = stranger.renew().submit().await? else { panic!("no draft") };
        draft.sign(&new)?;
        assert!(matches!(draft.submit(&client).await, Err(Error::Refused(_))));

        accepted(owner.rekey(Replace::OnlyOwner, &new).await?).await?;
        let deed = client.deed(&name).await?.unwrap();
        let verify = |from: &Signer| deed.verify(&[client.cluster()], &[from.public()], 1);
        assert_eq!(verify(&alice).unwrap().owners(), (vec![new.public()], 1));
        assert!(matches!(verify(&bob), Err(DeedError::NoChain(_))));

        let foreign = Name::parse("example.org.", None).unwrap();
        assert!(matches!(client.resolve(&foreign, Rtype::A).await, Err(Error::OutsideCluster { .. })));
        assert!(matches!(Edit::default().add_text(&name, "\n@ A x"), Err(Error::BadRecord { line: 2, .. })));
        assert!(matches!(Order::from_csr(b"x", vec![name.clone()]), Err(Error::BadCsr(_))));
        assert!(matches!(owner.revoke_certificate("x", Reason::Superseded).await, Err(Error::BadSerial)));
        assert!(matches!(owner.publish_key(&name, Purpose::SshUser, None, b"x").await, Err(Error::Input(_))));
        Ok(())
    });
    scene.bed.stop();
    let client = open(&scene).0.with_timeout(Duration::from_secs(1));
    run(async {
        assert!(matches!(client.resolve(&www, Rtype::A).await, Err(Error::Unavailable(_))));
        Ok(())
    });
}

#[test]
fn the_history_has_every_signer_and_no_false_revocation() {
    const ENTRIES: u64 = torrens_registry::limits::DETAILS_PAGE + 3;
    let mut scene = Scene::start("");
    scene.title("library", &[]);
    let (client, name, [alice, bob, _]) = open(&scene);
    let keys = |sequence: u64| if sequence.is_multiple_of(3) { vec![&alice] } else { vec![&bob, &alice] };
    let removal = AccessRequest::Remove(Removal { certificates: vec![[1; 20]], ..Removal::default() });
    run(async {
        for sequence in 1..ENTRIES {
            accepted(client.owner(&name, &keys(sequence)).plain_request(removal.to_action())).await?;
        }
        Ok(())
    });
    scene.bed.stop();
    scene.bed.start_again();
    let (client, ..) = open(&scene);
    run(async {
        accepted(client.owner(&name, &keys(ENTRIES)).plain_request(removal.to_action())).await?;
        let entries = client.events(&name, None, u64::MAX).await?.body.unwrap().entries;
        assert_eq!(entries.len() as u64, ENTRIES + 1);
        for entry in entries {
            assert_eq!(
                entry.known_signers(),
                Vec::from_iter(keys(entry.line.sequence).into_iter().map(Signer::public))
            );
            assert!(entry.signers.is_some() && entry.kind != EventKind::CertificateRevoked && entry.access.is_empty());
        }
        Ok(())
    });
}
