//! Detects names that read like ASCII but are not. This is advice for people: no replica's decision depends on it.

/// Cyrillic, Greek and other characters that are drawn like a Latin letter or a hyphen.
const LOOK_ALIKES: &str = "аеорсухіјѕԁһӏԛԝАВЕКМНОРСТХІЈЅοινρυΑΒΕΖΗΙΚΜΝΟΡΤΥΧɡ‐‑‒–—−";

/// A warning if the name has non-ASCII characters, and all of them look like ASCII.
pub fn warning(name: &str) -> Option<String> {
    let mut others = name.chars().filter(|it| !it.is_ascii());
    let first = others.clone().next().filter(|_| others.all(|it| LOOK_ALIKES.contains(it)))?;
    let meaning =
        idna::domain_to_ascii(name).map_or_else(|_| String::new(), |it| format!(", or write {it} if you mean it"));
    Some(format!(
        "{name:?} contains U+{:04X}, which only looks like ASCII: type the name again{meaning}",
        u32::from(first)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_read_like_ascii_get_a_warning() {
        assert!(warning("\u{430}lice.example").unwrap().contains("U+0430"));
        assert!(warning("my\u{2013}host").unwrap().contains("U+2013"));
        for name in ["alice.example", "bücher.example", "пример.example"] {
            assert_eq!(warning(name), None);
        }
    }
}
