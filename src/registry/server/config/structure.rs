//! `structure.toml`: which replicas a network has, and which of them may fail together. One of three forms.
//!
//! Any so many replicas:
//! ```toml
//! threshold = { n = 7, f = 2 }
//! ```
//! Any whose weights add up to no more than so much:
//! ```toml
//! weights = { of = [2, 2, 2, 1, 1, 1], f = 2 }      # by replica
//! ```
//! A family named by attributes of the replicas, all of which every replica has:
//! ```toml
//! fail-prone = "any one site and any one os"        # or "any two replicas or all of one class"
//!
//! [[replica]]
//! site = "zurich"
//! os = "linux"
//! operator = "example"
//! ```

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use icu_normalizer::uts46::Uts46MapperBorrowed;
use serde::Deserialize;
use toml::Spanned;

use super::ConfigError;
use torrens_client::files::file;
use torrens_core::committee::{Committee, FailProne, ReplicaId, ReplicaSet};

/// The committee that a file describes. Refused unless Q3 holds and the order makes progress on it.
pub fn read(path: &Path) -> Result<Committee, ConfigError> {
    let text = file::read(path)?;
    check_spelling(path, &text)?;
    parse_located(&text).map_err(|(line, what)| ConfigError::new(path, line, what))
}

/// Refuses attribute values that are spellings of one name. They would split one class in two, and the cluster would
/// not tolerate its failure. This is for new input only, because existing plans must stay readable.
#[doc(hidden)]
pub fn check_spelling(path: &Path, text: &str) -> Result<(), ConfigError> {
    // The parser reports all other errors.
    let Ok(written) = file::parse_toml::<Written>(text) else { return Ok(()) };
    let mut spellings = BTreeMap::new();
    for replica in &written.replica {
        for (attribute, value) in replica.get_ref() {
            let first = *spellings.entry((attribute, fold(value))).or_insert(value);
            if first != value {
                let what = format!(
                    "{attribute} {value:?} differs from {first:?} only in case, spacing or Unicode form: spell them \
                     alike, or give them distinct names"
                );
                return Err(ConfigError::new(path, Some(file::line_of(text, &replica.span())), what));
            }
        }
    }
    Ok(())
}

/// Removes differences in case, spacing, normalization form, invisible characters and typographic punctuation.
fn fold(value: &str) -> String {
    let mapper = Uts46MapperBorrowed::new();
    // UTS 46 keeps ß, the final sigma and the joiners. It maps directional marks to U+FFFD.
    let mapped = mapper.map_normalize(value.chars().flat_map(char::to_lowercase).flat_map(char::to_uppercase));
    let simplify = |c: char| match c {
        '\u{200c}' | '\u{200d}' | char::REPLACEMENT_CHARACTER => None,
        '\u{2010}'..='\u{2015}' | '\u{2212}' => Some('-'),
        '\u{2018}' | '\u{2019}' | '\u{2bc}' => Some('\''),
        _ => (!c.is_whitespace() && !c.is_control()).then_some(c),
    };
    mapped.filter_map(simplify).collect()
}

/// The same of text that stands in another file.
pub fn parse(text: &str) -> Result<Committee, String> {
    parse_located(text).map_err(|(_, what)| what)
}

/// Like [`parse`], with the line of an error.
pub(super) fn parse_located(text: &str) -> Result<Committee, file::LineError> {
    file::parse_toml::<Written>(text)?
        .meant()
        .map_err(|(span, what)| (span.map(|span| file::line_of(text, &span)), what))
}

/// The file as it is read.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    threshold: Option<Spanned<Threshold>>,
    weights: Option<Spanned<Weights>>,
    #[serde(rename = "fail-prone")]
    fail_prone: Option<Spanned<String>>,
    #[serde(default)]
    replica: Vec<Spanned<Attributes>>,
}

type Attributes = BTreeMap<String, String>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Threshold {
    n: usize,
    f: usize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Weights {
    of: Vec<u8>,
    f: u16,
}

type Fault = (Option<Range<usize>>, String);

impl Written {
    fn meant(self) -> Result<Committee, Fault> {
        let forms = "specify the fault model in exactly one way: threshold = { n = 7, f = 2 }, weights = { of = [2, 1, \
             1, 1], f = 1 }, or fail-prone = \"any one site\" with a [[replica]] table for each replica";
        if let (Some(first), true) = (self.replica.first(), self.fail_prone.is_none()) {
            return Err((Some(first.span()), forms.into()));
        }
        let wrong =
            |span: Range<usize>| move |error: torrens_core::committee::CommitteeError| (Some(span), error.to_string());
        match (self.threshold, self.weights, self.fail_prone) {
            (Some(threshold), None, None) => {
                let Threshold { n, f } = *threshold.get_ref();
                Committee::threshold(n, f).map_err(wrong(threshold.span()))
            }
            (None, Some(weights), None) => {
                let Weights { of, f } = weights.get_ref();
                Committee::weighted(of, *f).map_err(wrong(weights.span()))
            }
            (None, None, Some(text)) => {
                check_attributes(&self.replica)?;
                let classes = |attribute: &str| classes(&self.replica, attribute);
                let family = FailProne::parse(text.get_ref(), &classes).map_err(|what| (Some(text.span()), what))?;
                let committee = Committee::general(self.replica.len(), family).map_err(wrong(text.span()))?;
                committee.check_progress().map_err(wrong(text.span()))?;
                Ok(committee)
            }
            _ => Err((None, forms.into())),
        }
    }
}

/// A replica without an attribute that others have would quietly be in no class.
fn check_attributes(replicas: &[Spanned<Attributes>]) -> Result<(), Fault> {
    let Some(first) = replicas.first() else { return Ok(()) };
    for (at, replica) in replicas.iter().enumerate() {
        if !replica.get_ref().keys().eq(first.get_ref().keys()) {
            return Err((Some(replica.span()), format!("replica {at} does not have the same attributes as replica 0")));
        }
    }
    Ok(())
}

/// The replicas that share a value of `attribute`, by value. `None` if there is no such attribute.
fn classes(replicas: &[Spanned<Attributes>], attribute: &str) -> Option<Vec<ReplicaSet>> {
    let mut classes: BTreeMap<&str, ReplicaSet> = BTreeMap::new();
    for (at, replica) in replicas.iter().enumerate() {
        let id = ReplicaId(u8::try_from(at).ok()?);
        classes.entry(replica.get_ref().get(attribute)?).or_default().insert(id);
    }
    (!classes.is_empty()).then(|| classes.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(text: &str) -> Result<Committee, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("structure.toml");
        std::fs::write(&path, text).unwrap();
        let prefix = path.display().to_string() + ":";
        read(&path).map_err(|error| error.to_string().replace(&prefix, ""))
    }

    fn shipped(name: &str) -> Committee {
        read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../config").join(name)).unwrap()
    }

    fn set(ids: &[u8]) -> ReplicaSet {
        ids.into()
    }

    #[test]
    fn nine_servers_of_four_classes_tolerate_any_two_or_all_of_one_class() {
        let committee = shipped("classes-9.toml");
        assert_eq!(committee.len(), 9);
        assert_eq!(committee.to_string(), "any 2 replicas or any 1 of [0 1 2 3, 4 5, 6 7, 8]");
        assert!(!committee.is_kernel(set(&[0, 1, 2, 3])));
        assert!(committee.is_quorum(set(&[4, 5, 6, 7, 8])));
        assert!(!committee.is_kernel(set(&[3, 8])));
        assert!(committee.is_kernel(set(&[0, 1, 4])));
        assert_eq!((committee.fail_prone_sets().unwrap().len(), committee.signing_threshold()), (31, 5));
    }

    #[test]
    fn sixteen_servers_tolerate_a_whole_site_and_a_whole_operating_system() {
        let committee = shipped("sites-and-systems-16.toml");
        assert_eq!((committee.len(), committee.fail_prone_sets().unwrap().len(), committee.faults()), (16, 16, 7));
        assert!(!committee.is_kernel(set(&[0, 1, 2, 3, 4, 8, 12])));
        assert!(committee.is_quorum(set(&[5, 6, 7, 9, 10, 11, 13, 14, 15])));
        assert!(committee.is_kernel(set(&[0, 5, 10])));
        assert!(!committee.is_quorum(set(&[4, 5, 6, 7, 9, 10, 11, 13])));
    }

    #[test]
    fn thresholds_and_weights_are_read() {
        assert_eq!(read_text("threshold = { n = 7, f = 2 }"), Ok(Committee::new(7).unwrap()));
        let weighted = read_text("weights = { of = [2, 2, 2, 1, 1, 1], f = 2 }").unwrap();
        assert!(weighted.is_kernel(set(&[0, 5])) && !weighted.is_kernel(set(&[0])));
        assert!(weighted.is_quorum(set(&[0, 1, 2, 3])) && !weighted.is_quorum(set(&[0, 1, 5])));
    }

    #[test]
    fn what_violates_q3_is_refused_with_three_sets_that_cover_everyone() {
        let refused = read_text("threshold = { n = 6, f = 2 }").unwrap_err();
        assert!(refused.starts_with("1: three fail-prone sets cover every replica"), "{refused}");
        assert!(refused.contains("{r0, r1}, {r2, r3} and {r4, r5}"), "{refused}");
        let sites = "fail-prone = \"any one site\"\n".to_owned()
            + &["a", "a", "b", "b", "c"].map(|site| format!("[[replica]]\nsite = \"{site}\"\n")).concat();
        assert!(read_text(&sites).unwrap_err().contains("{r0, r1}, {r2, r3} and {r4}"));
        assert!(read_text("weights = { of = [2, 1, 1, 1], f = 2 }").unwrap_err().contains("cover every replica"));
    }

    #[test]
    fn two_spellings_of_one_site_are_refused_except_in_an_existing_plan() {
        for second in ["new york", "New York ", "New\u{a0}York"] {
            let sites = ["New York", second, "Oslo", "Paris"].map(|site| format!("[[replica]]\nsite = \"{site}\"\n"));
            let text = format!("fail-prone = \"any one site\"\n{}", sites.concat());
            let refused = read_text(&text).unwrap_err();
            assert!(refused.starts_with("4: site ") && refused.contains("differs from \"New York\""), "{refused}");
            assert!(parse(&text).is_ok());
        }
    }

    #[test]
    fn errors_name_the_line() {
        let refused = |text: &str| read_text(text).unwrap_err();
        assert!(refused("").contains("in exactly one way"));
        assert!(refused("threshold = { n = 7, f = 2 }\nweights = { of = [1], f = 1 }").contains("in exactly one way"));
        assert!(refused("\nthreshold = { n = 3, f = 1 }").starts_with("2: 3 replicas"));
        assert!(refused("fail-prone = \"any one planet\"\n[[replica]]\nsite = \"a\"").contains("attribute \"planet\""));
        assert!(refused("fail-prone = \"most sites\"").contains("does not describe a fail-prone set"));
        let uneven = "fail-prone = \"any one site\"\n[[replica]]\nsite = \"a\"\n[[replica]]\nos = \"b\"\n";
        assert!(refused(uneven).contains("replica 1 does not have the same attributes"));
    }
}
