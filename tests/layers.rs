//! Imports go downwards only (the map in `src/lib.rs`).

use std::fs;
use std::path::Path;

const REPLICA: &[&str] =
    &["store", "order", "directory", "zone", "ca", "signing", "crypto", "committee", "codec", "limits", "rows", "time"];

/// Modules, each with the modules of this crate that it may import.
const LAYERS: &[(&str, &[&str])] = &[
    ("limits", &[]),
    ("text", &[]),
    ("net", &[]),
    ("time", &[]),
    ("metrics", &[]),
    ("throttle", &[]),
    ("rows", &[]),
    ("codec", &["limits"]),
    ("committee", &["limits"]),
    ("crypto", &["committee", "codec", "limits", "rows"]),
    ("zone", &["codec", "limits"]),
    ("access", &["zone", "limits"]),
    ("order", &["crypto", "committee", "codec", "limits", "rows", "time"]),
    ("directory", &["zone", "crypto", "committee", "codec", "limits", "rows", "time"]),
    ("ca", &["zone", "crypto", "committee", "codec", "limits", "rows", "time"]),
    ("signing", &["zone", "directory", "crypto", "committee", "codec", "limits", "rows", "time"]),
    ("store", &["order", "zone", "crypto", "committee", "codec", "limits", "rows", "time"]),
    ("replica", REPLICA),
    (
        "sim",
        &[
            "replica",
            "store",
            "order",
            "directory",
            "ca",
            "signing",
            "crypto",
            "committee",
            "codec",
            "limits",
            "rows",
            "time",
            "zone",
        ],
    ),
    (
        "ceremony",
        &["replica", "directory::rules", "ca", "signing", "zone", "crypto", "committee", "codec", "limits", "time"],
    ),
    (
        "config",
        &[
            "net",
            "access",
            "ceremony",
            "signing",
            "crypto",
            "committee",
            "codec",
            "limits",
            "directory",
            "zone",
            "time",
        ],
    ),
    ("peer", &["net", "replica", "store", "crypto", "committee", "codec", "limits", "config"]),
    ("dns", &["net", "access", "store::view", "zone", "limits", "throttle"]),
    (
        "http",
        &[
            "ca",
            "access",
            "dns::connections",
            "net",
            "throttle",
            "metrics",
            "peer::tls",
            "replica",
            "store",
            "order",
            "directory",
            "zone",
            "crypto",
            "codec",
            "committee",
            "limits",
            "rows",
            "time",
        ],
    ),
    (
        "agent",
        &[
            "client",
            "config",
            "http::report",
            "dns",
            "store::view",
            "replica::refusal",
            "directory",
            "zone",
            "access",
            "crypto",
            "limits",
            "time",
        ],
    ),
    (
        "client",
        &[
            "http::report",
            "peer::tls",
            "ceremony::card",
            "replica",
            "signing",
            "directory",
            "zone",
            "ca",
            "crypto",
            "codec",
            "committee",
            "limits",
            "config",
            "time",
        ],
    ),
];

fn sources(path: &Path, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            found.push((path.display().to_string(), text));
        }
    }
}

/// Paths below `crate::` that a source mentions, one level of `{a, b}` resolved.
fn imports(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (at, _) in text.match_indices("crate::") {
        if at > 0 && text.as_bytes()[at - 1] == b'$' {
            continue;
        }
        let rest = &text[at + "crate::".len()..];
        if let Some(group) = rest.strip_prefix('{') {
            let group = &group[..group.find('}').unwrap_or(0)];
            found.extend(group.split(',').map(|path| path.trim().to_string()));
        } else {
            let end = rest.find(|c: char| !(c.is_alphanumeric() || c == '_' || c == ':')).unwrap_or(rest.len());
            found.push(rest[..end].to_string());
        }
    }
    found
}

#[test]
fn imports_go_downwards_only() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut wrong = Vec::new();
    for (module, allowed) in LAYERS {
        let mut files = Vec::new();
        let folder = root.join(module);
        if folder.is_dir() {
            sources(&folder, &mut files);
        }
        let file = root.join(format!("{module}.rs"));
        if let Ok(text) = fs::read_to_string(&file) {
            files.push((file.display().to_string(), text));
        }
        // This file only re-exports `http::report` under its former path.
        files.retain(|(file, _)| !file.ends_with("replica/report.rs"));
        for (file, text) in files {
            for import in imports(&text) {
                let within = |path: &str| import == path || import.starts_with(&format!("{path}::"));
                // Any module may import these two.
                let shared = within("mutants") || within("text");
                if !import.is_empty() && !shared && !within(module) && !allowed.iter().any(|path| within(path)) {
                    wrong.push(format!("{file}: {module} may not import crate::{import}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
