//! What depends on how this program was built.

use std::sync::LazyLock;

use torrens_registry::directory::rules::NEWEST;

const COMMIT: &str = env!("TORRENS_COMMIT");

/// The text of `--version`, which `deploy/version.sh` reads.
pub fn version() -> &'static str {
    static TEXT: LazyLock<String> =
        LazyLock::new(|| format!("{} (commit {COMMIT}, protocol {NEWEST})", env!("CARGO_PKG_VERSION")));
    &TEXT
}

/// Runs first in the process.
pub fn initialize() {
    #[cfg(feature = "server")]
    torrens_server::internal::set_commit(COMMIT);
    #[cfg(all(feature = "server", debug_assertions))]
    torrens_server::internal::INTERCEPTOR.get_or_init(|| crate::byzantine::interceptor);
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    use_builtin_name_services();
}

/// A static glibc would load the modules in the host's `nsswitch.conf`, and crash if they need another glibc.
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
#[allow(unsafe_code)]
fn use_builtin_name_services() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const libc::c_char, services: *const libc::c_char) -> libc::c_int;
    }
    for (database, services) in [(c"hosts", c"files dns"), (c"passwd", c"files")] {
        // SAFETY: the signature is that of <nss.h>, both strings are static and terminated, and no other thread runs yet.
        unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
    }
}
