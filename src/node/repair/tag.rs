//! Ties a request to its recipient.
//!
//! A frame does not name its recipient, and a stale DNS record can take it to another member. Most requests mean the
//! same to every replica, but comparisons and transfers cover only the slots that two particular nodes share. If
//! another node's answer counted, the slots that the request omits would pass for complete.

use crate::base::checksum::mix;
use crate::base::id::{NodeId, OpId};

const NODE_BITS: u32 = 24;

/// Returns the tag for the request that operation `op` sends to `node`.
pub fn addressed(op: OpId, node: NodeId) -> OpId {
    OpId(op.0 << NODE_BITS | mix(0, node.0) >> (u64::BITS - NODE_BITS))
}

/// Returns whether `tag` is addressed to `node`. Any other tag, such as an older build's, has a one-in-2^24 chance.
pub fn is_for(tag: OpId, node: NodeId) -> bool {
    addressed(OpId(tag.0 >> NODE_BITS), node) == tag
}
