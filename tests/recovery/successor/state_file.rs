//! State files are read as streams.

use std::fs::File;
use std::io::{Seek, Write};

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use super::*;
use torrens::limits::MAX_STATE_FILE;
use torrens_core::crypto::bls::heads::HeadSecret;
use torrens_core::rows::{Table, write_row};
use torrens_machine::storage::signed_state::SignedState;
use torrens_server::internal::{StateFile, read_succession};
use torrens_store::tree::RowDigests;

/// Writes `next.toml` without later blocks, and returns its state file.
fn plan(folder: &Path) -> Vec<u8> {
    Founders::new(folder, Ports::take().base).plan("--from replica-0 --root history.receipt --out next.toml").ok();
    fs::read(folder.join("next.state")).unwrap()
}

#[test]
fn streams_agree_with_the_parsers_in_memory() {
    let archive = released_cluster();
    let (folder, bytes) = (archive.path(), plan(archive.path()));
    let state = || SignedState::from_bytes(&bytes).unwrap();
    let (_, succession) = torrens::config::plan::successor::read(&folder.join("next.toml")).unwrap().unwrap();
    let (_, streamed) = read_succession(&folder.join("next.toml")).unwrap().unwrap();
    let mut inheritance = state().into_inheritance().unwrap();
    streamed.handover.unwrap().add_to(&mut inheritance);
    assert!(state().to_bytes() == bytes && inheritance == succession.inheritance);

    let (mut header, _) = state().into_parts();
    let (fields, rows) = bytes.split_at(header.to_bytes().len());
    header.blocks = vec![b"block".to_vec()];
    let with_blocks = [b"torrens signed state 2\n", &fields[23..], b"\0\0\0\x05block\0\0\0\0", rows].concat();
    assert!(with_blocks.starts_with(&header.to_bytes()));
    assert!(SignedState::from_bytes(&with_blocks).unwrap().to_bytes() == with_blocks);

    let (mut rng, path) = (ChaCha20Rng::seed_from_u64(1), folder.join("damaged.state"));
    for _ in 0..20 {
        let (mut flipped, at) = (with_blocks.clone(), rng.next_u32() as usize % with_blocks.len());
        flipped[at] ^= 1 << (rng.next_u32() % 8);
        for damaged in [&flipped[..at], &flipped] {
            fs::write(&path, damaged).unwrap();
            assert_eq!(StateFile::open(&path).is_ok(), SignedState::from_bytes(damaged).is_ok(), "byte {at}");
            assert_eq!(StateFile::digest(&path).unwrap(), state_digest(damaged));
        }
    }
}

/// The added history consists of zeros, which are holes in the file.
#[test]
#[ignore = "long"]
fn a_history_beyond_eight_gibibytes_is_verified_in_little_memory() {
    let archive = released_cluster();
    let (folder, bytes) = (archive.path(), plan(archive.path()));
    let entries = |shown: Value| shown["predecessor"]["history_entries"].as_u64().unwrap();
    let before = entries(json(folder, "network show next.toml"));
    let (mut header, tables) = SignedState::from_bytes(&bytes).unwrap().into_parts();
    let zeros = vec![0; 64 << 10];
    let added = MAX_STATE_FILE / zeros.len() as u64 + 1;
    let key = |sequence: u64| [&b"\x01a\0"[..], &sequence.to_be_bytes()].concat();
    let mut rows: Vec<_> = (0..added).map(|sequence| (Table::History, key(sequence), &zeros)).collect();
    for (table, stored) in &tables {
        rows.extend(stored.iter().map(|(key, value)| (*table, key.clone(), value)));
    }
    rows.sort();

    let mut digests = RowDigests::default();
    rows.iter().for_each(|(table, key, value)| _ = digests.add(*table, key, value));
    let mut tree = digests.tree();
    (header.root.head.root, header.root.head.rows) = (tree.root(), tree.rows());
    let digest = header.root.head.digest();
    let shares = ["replica-0", "replica-1", "backup"].map(|home| {
        let secrets = SecretBundle::of_replica(&folder.join(home), None, &|| unreachable!()).unwrap();
        (secrets.id, HeadSecret::from_bytes(&secrets.head_share).unwrap().sign(&digest))
    });
    header.root.signature = header.genesis.heads.combine(&digest, &shares).unwrap();
    let path = folder.join("large.state");
    let (mut file, mut row) = (File::create(&path).unwrap(), Vec::new());
    file.write_all(&header.to_bytes()).unwrap();
    for (table, key, value) in rows {
        row.clear();
        write_row(&mut row, table, &key, value);
        let hole = if std::ptr::eq(value, &zeros) { zeros.len() } else { 0 };
        file.write_all(&row[..row.len() - hole]).unwrap();
        file.seek_relative(hole as i64).unwrap();
    }
    let [small, large] = [state_digest(&bytes), StateFile::digest(&path).unwrap()].map(|digest| digest.to_string());
    let plan = fs::read_to_string(folder.join("next.toml")).unwrap();
    fs::write(folder.join("large.toml"), plan.replace(&small, &large)).unwrap();

    let mut show = Command::new("prlimit");
    show.args(["--data=1000000000", env!("CARGO_BIN_EXE_torrens"), "network", "show", "large.toml", "--json"]);
    let shown = show.current_dir(folder).env("XDG_STATE_HOME", folder).stderr(Stdio::inherit()).output().unwrap();
    assert_eq!(entries(serde_json::from_slice(&shown.stdout).unwrap()), before + added);
}
