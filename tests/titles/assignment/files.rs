//! The owners' file and the codes file, as people and spreadsheets write them.

use std::fs;

use proptest::prelude::*;

use crate::support::text_input::sheets;
use torrens_client::internal::sheet::{Codes, Owners};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};

const CODE: &str = "torrens-claim:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

fn key(seed: u8) -> PublicKey {
    SecretKey::from_seed(&[seed; 32]).public()
}

fn expand(text: &str) -> String {
    let text = text.replace("$KEY", &key(1).to_string()).replace("$OTHER", &key(2).to_string());
    text.replace("$CODE", CODE).replace("$STATE", &format!("{0}:{0}", Digest::ZERO))
}

fn owners(text: &str) -> Owners {
    Owners::parse(expand(text).as_bytes())
}

fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|c| u8::try_from(c).unwrap()).collect()
}

#[test]
fn layouts_and_encodings_give_the_same_rows() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, ignored) in [
        ("a.example,$KEY\n10.0.0.0/27\n", &[][..]),
        ("a.example,$KEY,name,owner\n10.0.0.0/27,,prefix\n", &[]),
        ("Title;Owner\r\n\"a.example\"; \"$KEY\" \r\n\r\n10.0.0.0/27;\r\n;\r\n", &[]),
        ("# owners,\t\"by title\ncontact\tkey\tname\n\"a\nb\"\t $KEY \ta.example.\nc\t\t10.0.0.0/27", &[1]),
        ("sep=;\ra.example;$KEY\r#b.example;\r10.0.0.0/27;\r", &[1, 3]),
        ("Owners of net.example, Zürich\n31.12.2026;\n\nDomain;Public_Key\na.example;$KEY\n10.0.0.0/27;", &[1, 2]),
        ("#,name,title,key,owner\n1,Alice Smith,a.example,,$KEY\n2,\"Bob\" Smith,10.0.0.0/27,7,", &[]),
        ("title,owner,old key\na.example,$KEY,19\" rack\n10.0.0.0/27,,$OTHER", &[]),
        ("title,owner,note\na.example,$KEY,\"servers:\nns1.example, ns2.example\nns3.example\"\n10.0.0.0/27", &[]),
    ] {
        let marked = format!("\u{feff}{}", expand(text));
        let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [latin1(&expand(text)), marked.into_bytes(), utf16] {
            fs::write(&file, bytes).unwrap();
            let read = Owners::read(file.path()).unwrap();
            let rows: Vec<_> = read.rows.iter().map(|row| (row.title.to_string(), row.owner)).collect();
            let expected = vec![("a.example.".into(), Some(key(1))), ("0/27.0.0.10.in-addr.arpa.".into(), None)];
            assert_eq!((rows, read.problems.count(), &read.ignored[..]), (expected, 0, ignored), "{text}: {read:?}");
        }
    }
}

#[test]
fn a_bad_or_ambiguous_row_is_reported_with_its_line_and_without_its_secret() {
    for (text, line, cause) in [
        ("a.example,\n\n\n192.0.2.70/27,", 4, "host bits"),
        ("a.example,,\"x\r\ny\"\r\r\nA.example.,", 3, "also on line 1"),
        ("a.example,$CODE", 1, "invalid owner"),
        ("a.example,ssh-rsa AAAA", 1, "ssh-rsa is not supported"),
        ("a.example,$KEY $OTHER", 1, "several public keys"),
        ("$CODE", 1, "expected a name"),
        (",$KEY", 1, "expected a name"),
        ("a.example,\nb.example,,\"old rack\nc.example,,x", 2, "never closed"),
        ("a.example,,\"old\nb.example,,\"new\"", 1, "middle of a cell on line 2"),
        ("a.example,,\"\nb.example,$KEY,\"\nc.example,,", 1, "look like rows"),
        ("title,owner,\"note\na.example,,19\"\nb.example,,", 1, "look like rows"),
        ("note,title,owner\n\"old,a.example,\n19\",b.example,", 2, "look like rows"),
        ("title,email\na.example,a@example.org", 1, "no column `owner`: name one `owner` or `key`"),
        ("Export;\nMay;\nPrefix;SSH key\n10.0.0.0/8;$KEY", 3, "or `public key`"),
        ("title,owner,Owner\na.example,,", 1, "columns 2 (`owner`) and 3 (`Owner`)"),
        ("Export\ndomain,prefix,key\na.example,10.0.0.0/8,", 2, "ambiguous"),
        ("title,key,owner\na.example,$KEY,", 2, "key in column 2"),
        ("title,key,owner\na.example,$KEY,$OTHER", 2, "key in column 2"),
        ("title,owner\na.example,,$KEY", 2, "key in column 3"),
        ("a.example,\ntitle,owner\nb.example,", 1, "above the header"),
        ("ticket,title,owner\n#12,\"a.example\",", 2, "like a comment"),
        (",".repeat(16_384).as_str(), 1, "more than 16384 columns"),
    ] {
        let read = owners(text);
        let [problem] = read.problems.first() else { panic!("{text}: {read:?}") };
        assert!(problem.line == line && problem.message.contains(cause), "{text}: {problem:?}");
        assert!(!problem.message.contains("AAAA"), "{problem:?}");
    }
    assert_eq!(owners("#N/A,$KEY\n#REF!,").rows.len(), 2, "failed formulas are not comments");
}

#[test]
fn rows_and_listed_problems_are_limited() {
    let read = Owners::parse(&b"a\n".repeat(1_048_577));
    assert!(read.rows.is_empty() && read.problems.first()[0].message.contains("more than 1048576 rows"));
    let problems = Owners::parse(&b":\n".repeat(10_001)).problems;
    assert_eq!((problems.count(), problems.first().len()), (10_001, 10_000));
}

#[test]
fn a_codes_file_keeps_its_layout_and_its_other_cells() {
    let (rows, zero, other) = (owners("a.example\nb.example").rows, Digest::ZERO, Digest([2; 32]));
    for (text, added) in [
        ("title,code,state\na.example,$CODE,$STATE\n", "b.example,$CODE,$STATE\n"),
        ("a.example\t$CODE\t$STATE", "\nb.example\t$CODE\t$STATE\n"),
        (
            "Codes, sent\r\nTo;CODE;State;Title;\r\n\"Jörg; \"\"J\"\"\";$CODE;$STATE;\"a.example\";x\r\n",
            ";$CODE;$STATE;b.example;\r\n",
        ),
    ] {
        let read = || Codes::parse(latin1(&expand(text)).into()).unwrap();
        let old = read().key_of(&rows[0].title).unwrap();
        // An interrupted run, a withdrawn offer, and a successor.
        for (network, head, is_kept) in [(zero, zero, true), (zero, other, false), (other, zero, false)] {
            let mut codes = read();
            let keys = [0, 1]
                .map(|at| Some(codes.key_for_offer(&rows[at], &torrens_client::PublicKey([0; 32]), network, head)));
            assert_eq!(keys[0] == Some(old), is_kept);
            let saved = Codes::parse(codes.to_bytes()).unwrap();
            assert_eq!([0, 1].map(|at| saved.key_of(&rows[at].title)), keys);

            let mut written: String = codes.to_bytes().iter().copied().map(char::from).collect();
            while let Some(at) = written.find("torrens-claim:") {
                written.replace_range(at..at + CODE.len(), "$CODE");
            }
            assert_eq!(written.replace(&format!("{network}:{head}"), "$STATE"), format!("{text}{added}"));
        }
    }
}

#[test]
fn a_damaged_codes_file_or_another_file_is_refused() {
    for (text, line, cause) in [
        ("title,owner\n", 1, "no column `code`"),
        ("Dear Alice,\n", 1, "expected a title"),
        ("title,code,code,state\n", 1, "ambiguous"),
        ("a.example,$CODE!,$STATE", 1, "damaged"),
        ("a.example,$CODE,$STATE\nA.example,$CODE,$STATE", 2, "also on line 1"),
        ("a.example,$CODE,$STATE,\"\nb.example,$CODE,$STATE,\"", 1, "look like rows"),
    ] {
        let Err(problem) = Codes::parse(expand(text).into_bytes().into()) else { panic!("{text}") };
        assert!(problem.line == line && problem.message.contains(cause), "{text}: {problem:?}");
    }
}

#[test]
fn titles_are_written_as_text_also_in_an_existing_file() {
    for (title, written) in [
        ("Bücher.example", "Bücher.example"),
        ("2001:db8::/48", "2001:db8::/48"),
        ("=1+1.example", r"\0611\0431.example."),
        ("-a.example", r"\045a.example."),
        ("+a.example", r"\043a.example."),
        ("@a.example", r"\064a.example."),
        ("'a.example", r"\039a.example."),
        ("a;=b,c.example", r"a\059\061b\044c.example."),
        ("a\u{1b}.example", r"a\027.example."),
        ("1.5", r"\049.5."),
        ("true", "true."),
    ] {
        assert_eq!(owners(&format!("title,owner\n\"{title}\",")).rows[0].written, written);
        let codes = Codes::parse(expand(&format!("title,code,state\n\"{title}\",$CODE,\n")).into_bytes().into());
        assert!(String::from_utf8_lossy(&codes.unwrap().to_bytes()).contains(written), "{title}");
        sheets(written.as_bytes());
    }
}

proptest! {
    #[test]
    fn quoted_notes_never_change_the_rows(notes in prop::collection::vec("[a,;\t\"# \r\né]{0,8}", 1..6)) {
        let row = |(at, note): (usize, &String)| format!("h{at}.example,\"{}\",$KEY\n", note.replace('"', "\"\""));
        let read = owners(&format!("title,note,owner\n{}", String::from_iter(notes.iter().enumerate().map(row))));
        prop_assert_eq!((read.rows.len(), read.problems.count()), (notes.len(), 0));
        prop_assert!(read.rows.iter().all(|row| row.owner == Some(key(1))));
    }

    #[test]
    fn stray_quotes_never_lose_a_row_silently(notes in prop::collection::vec("[a\"# ]{0,3}", 1..6), column in 0..3usize) {
        let row = |title: &str, owner: &str, note: &str| {
            let mut cells = vec![title, owner];
            cells.insert(column, note);
            cells.join(",") + "\n"
        };
        let rows: String = notes.iter().enumerate().map(|(at, note)| row(&format!("h{at}.example"), "", note)).collect();
        let read = owners(&(row("title", "owner", "note") + &rows));
        prop_assert!(read.rows.len() == notes.len() || read.problems.count() > 0, "{:?}", read);
    }

    #[test]
    fn codes_survive_any_file(text in "([a-c0-9./:,;=@\\\\\"# \t\r\né]|192\\.0\\.2\\.0|title|\\$CODE){0,40}") {
        sheets(expand(&text).as_bytes());
    }
}
