//! Maps keys to slots, and places slots and nodes on the ring of 2^64 tokens.

use crc::{CRC_16_XMODEM, Crc, Table};

use crate::base::checksum::mix;
use crate::base::id::{NodeId, Slot};
use crate::base::limits::SLOTS;

/// The number of virtual nodes per unit of capacity. More virtual nodes balance the load better but use more memory.
/// See the `owners` module documentation for measurements.
pub const TOKENS_PER_CAPACITY: u16 = 128;

/// This table lets the CRC process 16 bytes per step.
static CRC: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_XMODEM);

/// A fixed seed. Changing it would move data in every cluster.
const NODE_TOKEN_SEED: u64 = 0x6b76_7369_6d2d_7231;

const _: () = assert!(SLOTS.is_power_of_two() && SLOTS > 1);

/// A position on the ring, which runs clockwise from 0 to `u64::MAX` and wraps around.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Returns the slot of `key`: the CRC16/XMODEM checksum of its hash tag, modulo 16,384. If there is no hash tag, the
/// checksum covers the whole key (Redis Cluster specification, "Hash tags"). Cluster-aware Redis clients compute the
/// same slot.
pub fn slot_of(key: &[u8]) -> Slot {
    Slot(CRC.checksum(hash_tag(key)) % SLOTS)
}

/// Returns the text between the first `{` and the next `}`, or the whole key if that text is missing or empty.
fn hash_tag(key: &[u8]) -> &[u8] {
    // Most keys have no tag, so check for that case first. Without an early exit, the search can be vectorised.
    if !key.iter().fold(false, |found, &byte| found | (byte == b'{')) {
        return key;
    }
    let tag = key.iter().position(|&byte| byte == b'{').and_then(|open| {
        let rest = key.get(open + 1..)?;
        let close = rest.iter().position(|&byte| byte == b'}')?;
        rest.get(..close)
    });
    tag.filter(|tag| !tag.is_empty()).unwrap_or(key)
}

/// Returns the fixed position of a slot. Slots are evenly spaced.
pub fn slot_token(slot: Slot) -> Token {
    assert!(slot.0 < SLOTS, "no such slot");
    Token(u64::from(slot.0) << (64 - SLOTS.trailing_zeros()))
}

/// Returns the number of slots whose positions are at or before `token`.
pub fn slots_up_to(token: Token) -> u16 {
    (token.0 >> (64 - SLOTS.trailing_zeros())) as u16 + 1
}

/// Returns a node's positions on the ring. Increasing the capacity adds positions but does not move existing ones.
pub fn node_tokens(node: NodeId, capacity: u16) -> impl Iterator<Item = Token> {
    let count = u64::from(capacity) * u64::from(TOKENS_PER_CAPACITY);
    (0..count).map(move |ordinal| Token(mix(mix(NODE_TOKEN_SEED, node.0), ordinal)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    /// The expected values come from the Redis Cluster specification and from the `CLUSTER KEYSLOT` command.
    #[test]
    fn slots_match_redis_cluster() {
        assert_eq!(slot_of(b"123456789"), Slot(0x31c3));
        assert_eq!(slot_of(b"foo"), Slot(12_182));
        assert_eq!(slot_of(b"bar"), Slot(5_061));
        assert_eq!(slot_of(b""), Slot(0));
    }

    #[test]
    fn hash_tags_match_redis_cluster() {
        assert_eq!(slot_of(b"{user1000}.following"), slot_of(b"{user1000}.followers"));
        assert_eq!(slot_of(b"{user1000}.following"), slot_of(b"user1000"));
        assert_eq!(hash_tag(b"foo{}{bar}"), b"foo{}{bar}");
        assert_eq!(hash_tag(b"foo{{bar}}zap"), b"{bar");
        assert_eq!(hash_tag(b"foo{bar}{zap}"), b"bar");
        assert_eq!(hash_tag(b"foo{bar"), b"foo{bar");
        assert_eq!(hash_tag(b"foo}bar{"), b"foo}bar{");
    }

    /// These tokens must never change, because they determine which nodes store the data in deployed clusters.
    #[test]
    fn tokens_never_change() {
        let tokens: Vec<Token> = node_tokens(NodeId(1), 1).take(2).collect();
        assert_eq!(tokens, [Token(1_370_358_559_209_329_778), Token(16_820_188_948_908_649_863)]);
        assert_eq!(slot_token(Slot(0)), Token(0));
        assert_eq!(slot_token(Slot(1)), Token(1 << 50));
        assert_eq!(slot_token(Slot(SLOTS - 1)), Token(u64::MAX << 50));
    }

    #[test]
    fn increasing_capacity_adds_tokens_without_moving_existing_ones() {
        let small: Vec<Token> = node_tokens(NodeId(9), 1).collect();
        let large: Vec<Token> = node_tokens(NodeId(9), 3).collect();
        assert_eq!(small.len(), usize::from(TOKENS_PER_CAPACITY));
        assert_eq!(large.len(), 3 * small.len());
        assert_eq!(large[..small.len()], small);
    }
}
