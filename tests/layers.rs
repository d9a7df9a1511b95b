//! Layering rules that the crate graph does not express.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Modules of the crates that have several layers, each with the sibling modules that it may import.
const LAYERS: &[(&str, &[&str])] = &[
    ("engine/core/backoff", &[]),
    ("engine/core/text", &[]),
    ("engine/core/time", &[]),
    ("engine/core/metrics", &[]),
    ("engine/core/throttle", &[]),
    ("engine/core/rows", &[]),
    ("engine/core/codec", &[]),
    ("engine/core/committee", &[]),
    ("engine/core/constant_time", &[]),
    ("engine/core/crypto", &["committee", "codec", "constant_time", "rows"]),
    ("registry/rules/directory", &[]),
    ("registry/rules/ca", &["directory"]),
    ("registry/rules/signing", &["directory"]),
    ("registry/rules/protocol", &["directory", "ca"]),
    ("registry/rules/governance", &["directory", "signing", "ca", "protocol"]),
    ("engine/link/tls", &[]),
    ("engine/link/net", &[]),
    ("engine/link/listen", &["net"]),
    ("engine/link/connect", &["internal"]),
    ("engine/link/peer", &["tls", "net", "listen", "connect", "internal"]),
    ("registry/server/config", &[]),
    ("registry/server/http", &[]),
];

/// Any module may import these.
const SHARED: &[&str] = &["limits", "mutants", "text", "fixed_bugs"];

/// Crates that must run unchanged in the simulator.
const DETERMINISTIC: &[&str] = &[
    "engine/core",
    "engine/order",
    "engine/threshold",
    "engine/state",
    "engine/driver",
    "engine/ledger",
    "engine/harness",
    "registry/zone",
    "registry/rules",
    "registry/machine",
    "registry/ceremony",
    "compat/replica",
    "registry/sim",
];

const ENGINE: &[&str] = &[
    "powers",
    "core",
    "order",
    "threshold",
    "state",
    "link",
    "store",
    "driver",
    "runtime",
    "ledger",
    "harness",
    "engine",
];

/// The crates in the audit scope, with their direct dependencies. Each addition is more code to trust.
const TRUSTED: &[(&str, &str)] = &[
    ("engine/powers", "crypto-bigint crypto-primes"),
    (
        "engine/core",
        "aws-lc-rs base16ct base64ct blake3 blst blstrs crypto-bigint crypto-primes curve25519-dalek data-encoding \
         ed25519-dalek fiat-crypto frost-core frost-ed25519 group ml-dsa p256 p384 pairing pem-rfc7468 postcard \
         primefield prometheus-client rand_chacha rand_core ring serde sha2 thiserror threshold_crypto tiny-keccak \
         torrens-powers zeroize",
    ),
    ("engine/order", "data-encoding postcard rand_chacha rand_core serde thiserror torrens-core"),
    ("engine/threshold", "blake3 imbl rand_chacha rand_core serde thiserror torrens-core zeroize"),
    (
        "engine/state",
        "data-encoding imbl postcard rand_core serde thiserror torrens-core torrens-order torrens-threshold \
         zeroize",
    ),
    (
        "engine/driver",
        "rand_chacha rand_core serde thiserror torrens-core torrens-order torrens-state torrens-store \
         torrens-threshold zeroize",
    ),
    ("engine/store", "crc32c data-encoding imbl rocksdb rustix serde thiserror torrens-core"),
    (
        "engine/runtime",
        "arc-swap data-encoding prometheus-client rand_core ring rustix sha2 tempfile thiserror torrens-core \
         torrens-driver torrens-link torrens-order torrens-state torrens-store torrens-threshold tracing zeroize",
    ),
    (
        "engine/link",
        "rand_core rustix rustls serde socket2 thiserror tokio tokio-rustls torrens-core torrens-state tracing",
    ),
    ("registry/zone", "arrayvec data-encoding idna imbl ipnet serde sha1 thiserror torrens-core zeroize"),
    (
        "registry/rules",
        "argon2 crypto-bigint data-encoding idna imbl p256 p384 pkcs8 rand_chacha rand_core ring serde serde_json \
         sha2 thiserror torrens-core torrens-state torrens-threshold torrens-zone x509-cert zeroize",
    ),
    (
        "registry/machine",
        "data-encoding imbl rand_chacha rand_core serde thiserror torrens-core torrens-driver torrens-order \
         torrens-registry torrens-state torrens-store torrens-threshold torrens-zone zeroize",
    ),
    (
        "registry/ceremony",
        "data-encoding rand_chacha rand_core serde serde_json thiserror torrens-core torrens-machine \
         torrens-registry torrens-zone zeroize",
    ),
    (
        "registry/server",
        "anyhow arc-swap argon2 axum blake3 data-encoding http-body-util hyper hyper-util icu_normalizer idna \
         indicatif prometheus-client rand_chacha rand_core ring rustix rustls serde serde_json sha2 socket2 \
         tempfile thiserror tokio tokio-rustls toml torrens-ceremony torrens-client torrens-core torrens-dns \
         torrens-driver torrens-link torrens-machine torrens-order torrens-registry torrens-replica \
         torrens-runtime torrens-state torrens-store torrens-zone tower-service tracing x509-cert zeroize",
    ),
    (
        "registry/client",
        "axum data-encoding hickory-proto http-body-util hyper hyper-util indicatif ipnet p256 percent-encoding \
         pkcs8 prometheus-client rand_chacha rand_core ring rustls rustls-webpki serde serde_json sha2 tempfile \
         thiserror tokio tokio-rustls toml torrens-core torrens-link torrens-order torrens-registry torrens-state \
         torrens-zone tower-service tracing x509-cert zeroize",
    ),
];

/// The only crates with `unsafe` code, apart from the command line.
const WITH_UNSAFE: &[&str] = &["engine/store", "registry/dns"];

fn source_root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src"))
}

fn sources(path: &Path, found: &mut Vec<(String, String)>) {
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|entry| sources(&entry.unwrap().path(), found));
    } else if path.extension().is_some_and(|extension| extension == "rs") && path.exists() {
        found.push((path.display().to_string(), fs::read_to_string(path).unwrap()));
    }
}

/// The top-level modules that a source file names after `crate::`.
fn imports(text: &str) -> Vec<&str> {
    fn first_segment(path: &str) -> &str {
        path.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
    }
    let paths = text.match_indices("crate::").map(|(at, prefix)| &text[at + prefix.len()..]);
    paths
        .flat_map(|path| match path.strip_prefix('{') {
            Some(group) => group[..group.find('}').unwrap_or(0)].split(',').map(first_segment).collect(),
            None => vec![first_segment(path)],
        })
        .filter(|module| !module.is_empty())
        .collect()
}

#[test]
fn imports_go_downwards_only() {
    let mut wrong = Vec::new();
    for (path, allowed) in LAYERS {
        let mut files = Vec::new();
        sources(&source_root().join(path), &mut files);
        sources(&source_root().join(format!("{path}.rs")), &mut files);
        assert!(!files.is_empty(), "{path} does not exist");
        let module = path.rsplit('/').next().unwrap();
        for (file, text) in &files {
            let forbidden = |import: &&str| *import != module && !SHARED.contains(import) && !allowed.contains(import);
            let forbidden = imports(text).into_iter().filter(forbidden);
            wrong.extend(forbidden.map(|import| format!("{file}: {module} may not import crate::{import}")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_role_of_the_command_line_imports_another() {
    const ROLES: [&str; 5] = ["owners", "relying", "operators", "developers", "shell"];
    const COMMON: [&str; 6] = ["support", "Cli", "Command", "Exit", "local_time", "run"];
    let mut wrong = Vec::new();
    for role in ROLES.into_iter().chain(["support"]) {
        let (folder, mut files) = (source_root().join("cli").join(role), Vec::new());
        sources(&folder, &mut files);
        assert!(!files.is_empty(), "{role} does not exist");
        for (file, text) in files {
            let depth = Path::new(&file).strip_prefix(&folder).unwrap().iter().count();
            let to_cli = "super::".repeat(depth + usize::from(!file.ends_with("/mod.rs")));
            // Rewrites the paths as if `cli` were the crate's root.
            let text = text.replace("crate::", "root::").replace("root::cli::", "crate::").replace(&to_cli, "crate::");
            let forbidden = imports(&text).into_iter().filter(|it| *it != role && !COMMON.contains(it));
            wrong.extend(forbidden.map(|import| format!("{file}: {role} may not import cli::{import}")));
        }
    }
    assert!(wrong.is_empty(), "move what they share to src/cli/support:\n{}", wrong.join("\n"));
}

#[test]
fn deterministic_crates_have_no_io_dependencies() {
    for name in DETERMINISTIC {
        let manifest: toml::Table =
            fs::read_to_string(source_root().join(name).join("Cargo.toml")).unwrap().parse().unwrap();
        let lints = fs::read_link(source_root().join(name).join("clippy.toml")).unwrap();
        assert!(
            lints.ends_with("deterministic.clippy.toml"),
            "src/{name} lacks the lints against clocks and hash order"
        );
        for io in [
            "tokio",
            "rocksdb",
            "socket2",
            "rustix",
            "libc",
            "torrens-client",
            "torrens-dns",
            "torrens-link",
            "torrens-runtime",
            "torrens-server",
        ] {
            assert!(manifest["dependencies"].get(io).is_none(), "src/{name} depends on {io}");
        }
    }
}

#[test]
fn trusted_crates_have_only_the_listed_dependencies() {
    for (name, listed) in TRUSTED {
        let manifest: toml::Table =
            fs::read_to_string(source_root().join(name).join("Cargo.toml")).unwrap().parse().unwrap();
        let found: BTreeSet<_> = manifest["dependencies"].as_table().unwrap().keys().map(String::as_str).collect();
        assert_eq!(found, listed.split(' ').collect(), "src/{name}");
        assert!(!manifest.contains_key("target") && !manifest.contains_key("build-dependencies"), "src/{name}");
    }
}

#[test]
fn every_crate_forbids_unsafe_code_unless_it_is_listed() {
    for folder in ["engine", "registry", "compat"] {
        for entry in fs::read_dir(source_root().join(folder)).unwrap() {
            let name = format!("{folder}/{}", entry.unwrap().file_name().display());
            let Ok(text) = fs::read_to_string(source_root().join(&name).join("lib.rs")) else { continue };
            let level = if WITH_UNSAFE.contains(&name.as_str()) { "deny" } else { "forbid" };
            assert!(text.contains(&format!("\n#![{level}(unsafe_code)]")), "src/{name} must {level} unsafe code");
        }
    }
}

/// A package and all its dependencies. The lock file includes optional and development dependencies.
fn closure_of(package: &str) -> BTreeSet<String> {
    let lock: toml::Table = fs::read_to_string(source_root().join("../Cargo.lock")).unwrap().parse().unwrap();
    let packages = lock["package"].as_array().unwrap();
    let (mut found, mut pending) = (BTreeSet::new(), vec![package]);
    while let Some(name) = pending.pop() {
        if found.insert(name) {
            let named = packages.iter().filter(|package| package["name"].as_str() == Some(name));
            let dependencies = named.filter_map(|package| package.get("dependencies")?.as_array()).flatten();
            pending.extend(dependencies.map(|entry| entry.as_str().unwrap().split(' ').next().unwrap()));
        }
    }
    found.into_iter().map(String::from).collect()
}

#[test]
fn the_server_depends_on_no_simulator() {
    let found = closure_of("torrens-server");
    assert!(found.contains("torrens-core") && !found.contains("torrens-sim") && !found.contains("torrens-harness"));
}

#[test]
fn the_engine_depends_on_nothing_about_dns_or_x509() {
    let found = closure_of("torrens-engine");
    let own: BTreeSet<_> = found.iter().filter_map(|name| name.strip_prefix("torrens-")).collect();
    assert_eq!(own, ENGINE.iter().copied().collect());
    let foreign: Vec<_> =
        found.iter().filter(|name| ["hickory", "x509", "idna"].iter().any(|it| name.contains(it))).collect();
    assert!(foreign.is_empty(), "the engine depends on {foreign:?}");
}

/// The database orders its own writes. All other code uses `torrens_link::internal::durable`.
#[test]
fn only_one_module_syncs_and_renames_files() {
    const EXEMPT: &[&str] = &["engine/link/internal/durable.rs", "engine/store/"];
    const CALLS: &[&str] = &[
        "sync_all",
        "sync_data",
        "fsync(",
        "fdatasync(",
        "fs::rename",
        "renameat",
        "hard_link(",
        ".persist_noclobber(",
    ];
    let (mut files, mut wrong) = (Vec::new(), Vec::new());
    sources(source_root(), &mut files);
    assert!(files.iter().any(|(file, _)| file.ends_with(EXEMPT[0])));
    for (file, text) in &files {
        let file = Path::new(file).strip_prefix(source_root()).unwrap().to_str().unwrap();
        if file.ends_with("tests.rs") || file.contains("/tests/") || EXEMPT.iter().any(|it| file.starts_with(it)) {
            continue;
        }
        let code = text.split("\nmod tests {").next().unwrap();
        let calls = CALLS.iter().copied().chain(code.contains("tempfile").then_some(".persist("));
        wrong.extend(calls.filter(|call| code.contains(call)).map(|call| format!("src/{file}: {call}")));
    }
    assert!(wrong.is_empty(), "use torrens_link::internal::durable instead:\n{}", wrong.join("\n"));
}

/// The compiler ignores a file that no module declares, so its tests would never run.
#[test]
fn every_file_with_tests_is_declared() {
    let mut files = Vec::new();
    sources(source_root(), &mut files);
    sources(&source_root().with_file_name("tests"), &mut files);
    let is_declared = |file: &Path| {
        let module = if file.ends_with("mod.rs") { file.parent().unwrap().into() } else { file.with_extension("") };
        let (directory, name) = (module.parent().unwrap(), module.file_name().unwrap().to_str().unwrap());
        let has = |parent: &Path, text: &str| fs::read_to_string(parent).is_ok_and(|it| it.contains(text));
        let parents = ["mod.rs", "lib.rs", "main.rs"].map(|it| directory.join(it));
        parents.iter().chain([&directory.with_extension("rs")]).any(|it| has(it, &format!("mod {name};")))
            || file.ancestors().any(|it| has(&it.join("Cargo.toml"), &format!("{:?}", file.strip_prefix(it).unwrap())))
            || directory.ends_with("tests")
                && directory.with_file_name("Cargo.toml").exists()
                && !has(&directory.with_file_name("Cargo.toml"), "autotests = false")
    };
    let with_tests = files.iter().filter(|(_, text)| text.contains("#[test]") || text.contains("#[tokio::test"));
    let orphans: Vec<_> = with_tests.map(|(file, _)| file).filter(|file| !is_declared(Path::new(file))).collect();
    assert!(orphans.is_empty(), "{orphans:#?}");
}
