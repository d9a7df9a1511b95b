//! Every limit in the system, with its unit and rationale. Each subject has its own file, and all constants are
//! re-exported as `limits::NAME`.

mod agent;
mod ca;
mod ceremony;
mod client;
mod crypto;
mod deprecated;
mod directory;
mod dns;
mod http;
mod node;
mod order;
mod peer;
mod primaries;
mod replica;
mod signing;
mod store;
mod time_stamps;
mod zone;

pub use self::agent::*;
pub use self::ca::*;
pub use self::ceremony::*;
pub use self::client::*;
pub use self::crypto::*;
pub use self::deprecated::*;
pub use self::directory::*;
pub use self::dns::*;
pub use self::http::*;
pub use self::node::*;
pub use self::order::*;
pub use self::peer::*;
pub use self::primaries::*;
pub use self::replica::*;
pub use self::signing::*;
pub use self::store::*;
pub use self::time_stamps::*;
pub use self::zone::*;
