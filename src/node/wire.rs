//! Frames exchanged between nodes. The simulated network carries the same bytes as TCP connections, so simulations
//! exercise this code as well.
//!
//! ```text
//! offset  bytes  little-endian
//!      0      4  the length of the whole frame, including the header
//!      4      2  the magic bytes "kv"
//!      6      1  the oldest version that can read this frame
//!      7      1  the sender's version (0 means the same as the previous byte)
//!      8      8  the cluster ID
//!     16      8  the sender's node ID
//!     24      4  the random part of the sender's generation
//!     28      4  the counter part of the sender's generation
//!     32      4  the founding ID of the sender's cluster
//!     36      4  the version of the sender's newest layout
//!     40      8  the checksum of all other bytes
//!     48      …  the encoded message
//! ```
//!
//! The recipient checks the length before allocating memory for the frame and verifies the checksum before decoding the
//! message. Finally, [`Message::is_valid`] checks the message's contents before the message reaches the node.
//!
//! Nodes running adjacent versions are compatible ([upgrades](crate::manual::upgrades)). No negotiation is needed: a
//! node learns a peer's version from its frames and sends a new kind of message only to a peer that supports it.

use core::fmt;

use alloc::vec::Vec;

use crate::base::checksum::{checksum, mix};
use crate::base::codec;
use crate::base::id::{ClusterId, Generation, NodeId};
use crate::base::limits::FRAME_MAX;
use crate::node::message::Message;
use crate::ring::layout::LayoutId;

/// The size of the frame header that precedes the message, in bytes.
pub const HEADER: usize = 48;
const MAGIC: [u8; 2] = *b"kv";
/// This build's protocol version.
pub const VERSION: u8 = 28;
/// The oldest protocol version that this build is compatible with.
pub const OLDEST: u8 = VERSION - 1;
const SUM_AT: usize = 40;

/// The sender of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sender {
    pub node: NodeId,
    pub generation: Generation,
    /// The ID of the newest layout known to the sender.
    pub layout: LayoutId,
    /// The [`VERSION`] of the sender's build.
    pub version: u8,
}

/// The reason a frame was rejected. The connection must be closed, since nothing after the frame can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WireError {
    /// The frame is shorter than a header, exceeds the maximum length, or does not match the length in its header.
    Length,
    /// The bytes belong to a different protocol.
    Magic,
    /// The sender's protocol version is too old or too new for this build.
    Version(u8),
    /// The sender belongs to a different cluster.
    Cluster,
    /// The checksum does not match: the frame was corrupted in transit.
    Checksum,
    /// The frame is intact, but no correct node would send such a message.
    Message,
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WireError::Length => f.write_str("invalid frame length"),
            WireError::Magic => f.write_str("not a kvsim frame"),
            WireError::Version(version) => write!(
                f,
                "the peer has version {version} and this node has version {VERSION}, but only adjacent versions \
                 are compatible: roll the newer node back to its old build and upgrade all nodes one version at a time"
            ),
            WireError::Cluster => f.write_str("the frame is from a different cluster"),
            WireError::Checksum => f.write_str("frame checksum does not match"),
            WireError::Message => f.write_str("the frame contains an invalid message"),
        }
    }
}

/// Encodes `message` as a frame and appends it to `buffer`. Returns the frame's checksum, which traces use as a
/// fingerprint.
pub fn encode(cluster: ClusterId, sender: Sender, message: &Message, buffer: &mut Vec<u8>) -> u64 {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; HEADER]);
    codec::encode_into(message, buffer);
    let frame = &mut buffer[start..];
    let length = frame.len();
    assert!(length <= FRAME_MAX, "a message type lacks a size limit: the frame has {length} bytes");
    frame[0..4].copy_from_slice(&(length as u32).to_le_bytes());
    frame[4..6].copy_from_slice(&MAGIC);
    frame[6] = message.since().unwrap_or(OLDEST);
    frame[7] = sender.version;
    frame[8..16].copy_from_slice(&cluster.0.to_le_bytes());
    frame[16..24].copy_from_slice(&sender.node.0.to_le_bytes());
    frame[24..32].copy_from_slice(&sender.generation.to_bits().to_le_bytes());
    frame[32..36].copy_from_slice(&sender.layout.founding.to_le_bytes());
    frame[36..40].copy_from_slice(&sender.layout.version.to_le_bytes());
    let sum = frame_sum(frame);
    frame[SUM_AT..HEADER].copy_from_slice(&sum.to_le_bytes());
    sum
}

/// Returns the length of the frame that begins with `head`, or `None` if `head` is too short to contain the length.
pub fn frame_length(head: &[u8]) -> Result<Option<usize>, WireError> {
    let Some((length, rest)) = head.split_first_chunk::<4>() else { return Ok(None) };
    if rest.len() >= 2 && rest[..2] != MAGIC {
        return Err(WireError::Magic);
    }
    match u32::from_le_bytes(*length) as usize {
        length if (HEADER..=FRAME_MAX).contains(&length) => Ok(Some(length)),
        _ => Err(WireError::Length),
    }
}

/// Validates and decodes one complete frame. Never panics, whatever the input.
pub fn decode(cluster: ClusterId, frame: &[u8]) -> Result<(Sender, Message), WireError> {
    if frame.len() < HEADER || frame_length(frame)? != Some(frame.len()) {
        return Err(WireError::Length);
    }
    let version = frame[7].max(frame[6]);
    if frame[6] > VERSION || version < OLDEST {
        return Err(WireError::Version(version));
    }
    if word(frame, SUM_AT) != frame_sum(frame) {
        return Err(WireError::Checksum);
    }
    if word(frame, 8) != cluster.0 {
        return Err(WireError::Cluster);
    }
    let layout = word(frame, 32);
    let layout = LayoutId { founding: layout as u32, version: (layout >> 32) as u32 };
    let (node, generation) = (NodeId(word(frame, 16)), Generation::from_bits(word(frame, 24)));
    let sender = Sender { node, generation, layout, version };
    let message: Message = codec::decode(&frame[HEADER..]).map_err(|_| WireError::Message)?;
    if message.is_valid() { Ok((sender, message)) } else { Err(WireError::Message) }
}

fn word(frame: &[u8], at: usize) -> u64 {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&frame[at..at + 8]);
    u64::from_le_bytes(bytes)
}

/// Returns a frame's checksum, which covers all bytes except the checksum itself.
fn frame_sum(frame: &[u8]) -> u64 {
    mix(checksum(1, &frame[..SUM_AT]), checksum(2, &frame[HEADER..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::base::id::OpId;
    use proptest::prelude::*;

    const CLUSTER: ClusterId = ClusterId(7);
    const LAYOUT: LayoutId = LayoutId { founding: 6, version: 4 };
    const SENDER: Sender = Sender {
        node: NodeId(3),
        generation: Generation { count: 5, chance: 8 },
        layout: LAYOUT,
        version: VERSION,
    };

    fn frame() -> (Message, Vec<u8>) {
        let message = Message::Fetch { op: OpId(9), key: Bytes::from("key"), digest: false };
        let mut buffer = Vec::new();
        encode(CLUSTER, SENDER, &message, &mut buffer);
        (message, buffer)
    }

    #[test]
    fn a_frame_survives_a_round_trip() {
        let (message, frame) = frame();
        assert_eq!(frame_length(&frame[..3]), Ok(None));
        assert_eq!(frame_length(&frame), Ok(Some(frame.len())));
        assert_eq!(decode(CLUSTER, &frame), Ok((SENDER, message)));
        assert_eq!(decode(ClusterId(8), &frame), Err(WireError::Cluster));
    }

    #[test]
    fn only_adjacent_versions_are_accepted() {
        let (older, newer) = (VERSION - 1, VERSION + 1);
        for (header, expected) in [
            ([older - 2, older - 1], Err(WireError::Version(older - 1))),
            ([older, 0], Ok(older)),
            ([older - 1, older], Ok(older)),
            ([VERSION, newer], Ok(newer)),
            ([newer, newer + 1], Err(WireError::Version(newer + 1))),
        ] {
            let (_, mut frame) = frame();
            frame[6..8].copy_from_slice(&header);
            let sum = frame_sum(&frame);
            frame[SUM_AT..HEADER].copy_from_slice(&sum.to_le_bytes());
            assert_eq!(decode(CLUSTER, &frame).map(|(sender, _)| sender.version), expected, "{header:?}");
        }
    }

    #[test]
    fn the_header_alone_is_enough_to_reject_an_oversized_frame() {
        let (_, mut frame) = frame();
        for (length, read) in [(FRAME_MAX, Ok(Some(FRAME_MAX))), (FRAME_MAX + 1, Err(WireError::Length))] {
            frame[0..4].copy_from_slice(&(length as u32).to_le_bytes());
            assert_eq!(frame_length(&frame), read);
        }
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let (_, frame) = frame();
        for bit in 0..frame.len() * 8 {
            let mut damaged = frame.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(CLUSTER, &damaged).is_err(), "bit {bit}");
        }
    }

    proptest! {
        /// Random bytes never cause a panic, even with a valid header and checksum.
        #[test]
        fn decoding_never_panics(body in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(CLUSTER, &body);
            let mut forged = alloc::vec![0; HEADER];
            forged.extend_from_slice(&body);
            let length = forged.len() as u32;
            forged[0..4].copy_from_slice(&length.to_le_bytes());
            forged[4..6].copy_from_slice(&MAGIC);
            forged[6] = VERSION;
            forged[8..16].copy_from_slice(&CLUSTER.0.to_le_bytes());
            let sum = frame_sum(&forged);
            forged[SUM_AT..HEADER].copy_from_slice(&sum.to_le_bytes());
            if let Ok((_, message)) = decode(CLUSTER, &forged) {
                prop_assert!(message.is_valid());
            }
        }
    }
}
