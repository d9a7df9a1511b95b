//! Limits of the key ceremony that creates a cluster.

use std::time::Duration;

/// Bytes of a member's card: its name, three addresses, three keys, two signatures.
pub const MAX_CARD: usize = 1024;
/// Bytes of the name of whoever runs a replica: it stands in tables.
pub const MAX_OPERATOR_NAME: usize = 64;
/// Bytes of a host name (RFC 1035 §2.3.4).
pub const MAX_HOST_NAME: usize = 255;
/// Zones of a network as it begins: so many dealings fit into a message, with any number of members.
pub const MAX_PLANNED_ZONES: usize = 256;
/// Bytes of what a member says at a time: dealings of so many zones' keys among 64 members are 700 kB.
pub const MAX_CEREMONY_MESSAGE: usize = 1024 * 1024;
/// Seconds that a member which has finished waits for the others to say so too: whoever does not has to be helped by
/// another run.
pub const FAREWELL: Duration = Duration::from_secs(15);
/// Bytes of the public part of a member's share of the root's key: the key with what shares of 64 members are checked
/// against, and a certificate that names 256 zones.
pub const MAX_ROOT_SHARE: usize = 128 * 1024;
/// Time for which links outlive the last message.
pub const LAST_WORDS: Duration = Duration::from_millis(300);
/// Time between two lines about who is waited for.
pub const CEREMONY_REPORT: Duration = Duration::from_secs(5);
/// Numbers that members sign to see whether shares of the authority's key do: a dealer of bad ones is found out 242
/// times of 243, and has nothing from the one time but that the others cannot sign without it.
pub const SHARE_TRIALS: u32 = 5;
/// Statements that one member passes on to another at a time, which lacks them. Each is at most
/// [`MAX_CEREMONY_MESSAGE`].
pub const PASSED_ON: usize = 16;
/// Seconds by which the clocks of members may differ: agreed time follows the slower ones, and signatures begin an hour
/// before it.
pub const CEREMONY_CLOCK_SKEW: u64 = 60;
/// Bytes of a plan: the text of a zone of a few hundred thousand names.
pub const MAX_PLAN: u64 = 64 * 1024 * 1024;
/// Digits in the name of a member, so that it cannot hold what looks like a fingerprint.
pub const MAX_NAME_DIGITS: usize = 6;
