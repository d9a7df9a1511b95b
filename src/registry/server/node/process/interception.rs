//! Lets a debug build intercept a replica's messages, so that tests can make a real process Byzantine.

use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};

use crate::config::SecretBundle;
use torrens_machine::genesis::Genesis;
use torrens_machine::host::RegistryHost;
use torrens_runtime::core_thread::Interceptor;

/// Creates the interceptor for the replica in a directory.
pub type NewInterceptor = fn(&Path, &Arc<Mutex<SecretBundle>>, &Arc<Genesis>) -> Box<dyn Interceptor<RegistryHost>>;

/// Applies to each replica that this process starts after it is set.
pub static INTERCEPTOR: OnceLock<NewInterceptor> = OnceLock::new();
