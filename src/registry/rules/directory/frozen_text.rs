//! Error text that is consensus state. Replicas store it under the state root, so changing it needs a protocol version.

pub(super) const TOO_MANY_NAMES_BELOW_CUT: &str =
    "one operation can add or remove delegations above at most 1,024 names: delete the names below first";
const _: () = assert!(crate::limits::MAX_NAMES_BELOW_CUT == 1024);

pub(super) fn too_many_names(names: usize, limit: usize) -> String {
    format!(
        "the title would have {names} names, counting empty non-terminals, but its quota allows {limit}: use fewer \
         labels, or ask the zone's registry for a larger quota of RRsets"
    )
}

pub(super) const TYPE_NOT_VALIDATED: &str = "the zone's policy has `record-types = \"validated\"`, and the replicas \
    cannot validate this type: use a known type, or a private-use type from TYPE65280";

pub(super) const TOO_MANY_ENDORSEMENTS: &str =
    "the signatures for the keys at one name may take at most 256 KiB: publish all its keys again in one command";
const _: () = assert!(crate::limits::MAX_ENDORSEMENT_BYTES_PER_NAME == 256 * 1024);

pub(super) const TOO_MANY_REGISTRANTS: &str = "a registration with a post-quantum key can have three signers, two of them \
    post-quantum: add other keys afterwards with `torrens title protect`";
