//! Fingerprints of sibling sets. Replicas compare fingerprints instead of full values.

use crate::base::checksum::Digest;
use crate::base::codec;
use crate::causal::siblings::{SiblingsOf, Value};

/// Returns a 128-bit hash of a sibling set's clock, the dots of its versions and parts, its remembered requests and,
/// for a register, its ballots. Returns `None` if the set is empty.
///
/// The hash does not cover the values themselves. Each dot identifies a single write, so equal dots imply equal values.
/// If a value is damaged on disk, the storage engine's checksums detect the damage.
pub fn fingerprint<V: Value>(siblings: &SiblingsOf<V>) -> Option<u128> {
    if siblings.is_empty() {
        return None;
    }
    let mut digest = Digest::default();
    let mut add = |bytes: &[u8]| digest.update(bytes);
    codec::encode_with(siblings.clock(), &mut add);
    for version in siblings.versions() {
        codec::encode_with(&version.dot, &mut add);
    }
    for part in siblings.parts() {
        codec::encode_with(&part.dot, &mut add);
    }
    if let Some(accepted) = siblings.accepted() {
        codec::encode_with(accepted, &mut add);
    }
    if !siblings.done().entries().is_empty() {
        codec::encode_with(siblings.done(), &mut add);
    }
    Some(digest.finish())
}
