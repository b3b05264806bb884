//! Fingerprints of sibling sets. Replicas compare fingerprints instead of full values.

use crate::base::checksum::Digest;
use crate::base::codec;
use crate::base::integers::IntegerWriter;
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
    // BLAKE3 hashes several chunks in parallel only if it receives them in one piece.
    let mut dots = IntegerWriter::default();
    siblings.clock().write_integers(&mut dots);
    siblings.versions().iter().for_each(|version| version.dot.write_integers(&mut dots));
    siblings.parts().iter().for_each(|part| part.dot.write_integers(&mut dots));
    let (earlier, latest) = dots.bytes();
    add(earlier);
    add(latest);
    if let Some(accepted) = siblings.accepted() {
        codec::encode_with(accepted, &mut add);
    }
    if !siblings.done().entries().is_empty() {
        codec::encode_with(siblings.done(), &mut add);
    }
    Some(digest.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::dot::Write;
    use crate::causal::siblings::Siblings;
    use crate::causal::types::edit::{Edit, Update};

    /// Other builds compute the fingerprint in this way.
    #[test]
    fn the_fingerprint_is_the_hash_of_the_encoded_clock_and_dots() {
        let mut set = Siblings::default();
        let write = Write { actor: Default::default(), above: 0, stamp: Default::default(), id: None };
        for member in 0..150 {
            let edit = Edit { field: None, update: Update::Add(alloc::vec![member].into()) };
            set.edit(write, &[edit]).expect("the key is a set");
            let mut digest = Digest::default();
            digest.update(&codec::encode(set.clock()));
            set.parts().iter().for_each(|part| digest.update(&codec::encode(&part.dot)));
            assert_eq!(fingerprint(&set), Some(digest.finish()));
        }
    }
}
