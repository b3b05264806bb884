//! The context token: an opaque string that records which writes a client has seen. The client sends the token back
//! with its next write. A token contains only letters, digits, `-` and `_`, because many clients decode every reply as
//! text.
//!
//! The first letter of a token is its version. The rest is Base64 and holds the encoded [`Clock`] followed by a
//! checksum (8 bytes, little-endian). The version is `t` if the key held a convergent type and `c` otherwise. The
//! coordinator of the next write needs this distinction: to overwrite a value of a convergent type, the coordinator
//! must have seen everything that the write replaces. The checksum is bound to the cluster and the key, so a token is
//! rejected if it is corrupt or was issued for a different key or cluster. If such a token were accepted, the client's
//! next write could silently discard writes that the client never saw. A cluster is identified only by its name, and
//! the checksum is no signature, so a coordinator also checks that the clock is plausible.
//!
//! The version is `r` if the clock is followed by the request IDs of the values that the client has read. A retried
//! request may have left another copy of such a value under a different dot. Without the IDs, a replica that holds only
//! the other copy would keep it as a sibling of the client's next write.
//!
//! A register's token is simply its revision in decimal. It needs no checksum, because a write with the wrong revision
//! has no effect. The two kinds of token are distinguished by their first character.

use alloc::string::ToString;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as URL_SAFE_NO_PAD;

use crate::base::bytes::Bytes;
use crate::base::checksum::checksum;
use crate::base::codec::{self, Encode, Malformed};
use crate::base::few::Few;
use crate::base::id::ClusterId;
use crate::causal::clock::Clock;
use crate::causal::done::Done;
use crate::causal::register;

const PLAIN: u8 = b'c';
const TYPED: u8 = b't';
const WITH_REQUESTS: u8 = b'r';
const CHECKSUM_BYTES: usize = 8;
/// The size of the stack buffers for a token and its contents. They have room for at least six clock entries.
const BUFFER: usize = 256;

/// Returns the token for `key`. `clock` records the writes that the client has seen.
pub fn seal(cluster: ClusterId, key: &[u8], clock: &Clock) -> Bytes {
    seal_as(PLAIN, cluster, key, clock)
}

/// Returns the token for a key that holds a convergent type; see [`seal`].
pub fn seal_typed(cluster: ClusterId, key: &[u8], clock: &Clock) -> Bytes {
    seal_as(TYPED, cluster, key, clock)
}

/// Like [`seal`], but the token also names the `requests` that wrote the values which the client has read.
pub fn seal_with(cluster: ClusterId, key: &[u8], clock: &Clock, requests: &Done) -> Bytes {
    match requests.entries().is_empty() {
        true => seal(cluster, key, clock),
        false => seal_as(WITH_REQUESTS, cluster, key, &(clock, requests)),
    }
}

/// Returns whether the token was issued for a key that held a convergent type.
pub fn is_typed(token: &[u8]) -> bool {
    token.first() == Some(&TYPED)
}

/// Returns a register's token: the revision recorded in `clock`.
pub fn seal_revision(clock: &Clock) -> Bytes {
    Bytes::from(register::revision(clock).to_string().as_str())
}

/// Returns whether the token is a register revision.
pub fn is_revision(token: &[u8]) -> bool {
    token.first().is_some_and(u8::is_ascii_digit)
}

fn seal_as(version: u8, cluster: ClusterId, key: &[u8], content: &impl Encode) -> Bytes {
    let mut body: Few<u8, BUFFER> = Few::new();
    body.push(version);
    codec::encode_with(content, |bytes| body.extend_from_slice_copy(bytes));
    let sum = checksum(binding(cluster, key), &body);
    body.extend_from_slice_copy(&sum.to_le_bytes());
    let mut token = Few::<u8, BUFFER>::filled(version, 1 + body.len().div_ceil(3) * 4);
    let length =
        URL_SAFE_NO_PAD.encode_slice(&body[1..], &mut token[1..]).expect("the buffer should be large enough");
    Bytes::new(&token[..=length])
}

/// Decodes the clock from a token. An empty token represents an empty clock, meaning that the client has seen no
/// writes. This function does not know whether the key is a register, so the caller must first check that the token is
/// of the right kind.
pub fn open(cluster: ClusterId, key: &[u8], token: &[u8]) -> Result<Clock, Malformed> {
    if token.is_empty() {
        return Ok(Clock::EMPTY);
    }
    if is_revision(token) {
        let revision = core::str::from_utf8(token).ok().and_then(|text| text.parse().ok());
        return revision.map(register::upto).ok_or(Malformed);
    }
    unseal(cluster, key, token).map(|(clock, _)| clock)
}

/// Returns the requests that a token names. An invalid token names none.
pub fn requests(cluster: ClusterId, key: &[u8], token: &[u8]) -> Done {
    match token.first() {
        Some(&WITH_REQUESTS) => unseal(cluster, key, token).map_or(Done::EMPTY, |(_, requests)| requests),
        _ => Done::EMPTY,
    }
}

fn unseal(cluster: ClusterId, key: &[u8], token: &[u8]) -> Result<(Clock, Done), Malformed> {
    let Some((&version @ (PLAIN | TYPED | WITH_REQUESTS), text)) = token.split_first() else {
        return Err(Malformed);
    };
    let mut body = Few::<u8, BUFFER>::filled(version, 1 + text.len().div_ceil(4) * 3);
    let length = URL_SAFE_NO_PAD.decode_slice(text, &mut body[1..]).map_err(|_| Malformed)?;
    let at = (1 + length).checked_sub(CHECKSUM_BYTES).ok_or(Malformed)?;
    let (body, sum) = body[..=length].split_at(at);
    if checksum(binding(cluster, key), body).to_le_bytes() != sum {
        return Err(Malformed);
    }
    let content = body.get(1..).ok_or(Malformed)?;
    let (clock, requests): (Clock, Done) = match version {
        WITH_REQUESTS => codec::decode(content)?,
        _ => (codec::decode(content)?, Done::EMPTY),
    };
    let is_valid = clock.is_valid()
        && requests.is_valid()
        && requests.entries().iter().all(|entry| clock.covers(entry.dot));
    if is_valid { Ok((clock, requests)) } else { Err(Malformed) }
}

fn binding(cluster: ClusterId, key: &[u8]) -> u64 {
    checksum(cluster.0, key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{NodeId, RequestId};
    use crate::base::time::WallTime;
    use crate::causal::dot::{Actor, Dot, Write};
    use crate::causal::siblings::Siblings;

    fn clock() -> Clock {
        let mut clock = Clock::EMPTY;
        clock.record(Dot { actor: Actor { node: NodeId(1), epoch: 2 }, counter: 3 });
        clock
    }

    #[test]
    fn a_token_is_valid_only_for_its_own_key_and_cluster() {
        let (here, there) = (ClusterId(1), ClusterId(2));
        let token = seal(here, b"key", &clock());
        assert_eq!(open(here, b"key", &token), Ok(clock()));
        assert_eq!(open(here, b"yek", &token), Err(Malformed));
        assert_eq!(open(there, b"key", &token), Err(Malformed));
        assert_eq!(open(here, b"key", b""), Ok(Clock::EMPTY));
        let typed = seal_typed(here, b"key", &clock());
        assert_eq!(open(here, b"key", &typed), Ok(clock()));
        assert!(is_typed(&typed) && !is_typed(&token) && !is_typed(b""));
    }

    #[test]
    fn a_token_can_name_only_the_requests_that_its_clock_covers() {
        let mut siblings = Siblings::default();
        let (actor, id) = (Actor { node: NodeId(1), epoch: 2 }, Some(RequestId { client: 7, number: 1 }));
        siblings.put(Write { actor, above: 0, stamp: WallTime(5), id }, None, Some("v".into()));
        let (here, clock, done) = (ClusterId(1), siblings.clock(), siblings.done());
        let token = seal_with(here, b"key", clock, done);
        assert_eq!((open(here, b"key", &token).as_ref(), &requests(here, b"key", &token)), (Ok(clock), done));
        assert_eq!(seal_with(here, b"key", clock, &Done::EMPTY), seal(here, b"key", clock));
        assert_eq!(open(here, b"key", &seal_with(here, b"key", &Clock::EMPTY, done)), Err(Malformed));
    }

    #[test]
    fn the_token_of_a_register_is_its_revision() {
        let open = |token: &str| open(ClusterId(1), b"strong:k", token.as_bytes());
        assert_eq!(&*seal_revision(&register::upto(7)), b"7");
        assert_eq!(open("7"), Ok(register::upto(7)));
        assert_eq!((open("0"), open("")), (Ok(Clock::EMPTY), Ok(Clock::EMPTY)));
        assert_eq!((open("-1"), open("x"), open("1x")), (Err(Malformed), Err(Malformed), Err(Malformed)));
        // If a read finds nothing, its context contains only a floor. A write with this context expects the key to have
        // no value.
        let nothing = Clock::of_floor(3);
        let token = seal_revision(&nothing);
        assert_eq!(super::open(ClusterId(1), b"strong:k", &token), Ok(nothing));
    }

    /// Many clients decode every reply as text, and some put tokens in URLs.
    #[test]
    fn a_token_contains_only_letters_digits_hyphens_and_underscores() {
        let mut clock = Clock::EMPTY;
        for node in 0..100 {
            for (token, version) in
                [(seal(ClusterId(1), b"key", &clock), b'c'), (seal_typed(ClusterId(1), b"key", &clock), b't')]
            {
                assert_eq!(token[0], version);
                assert!(token.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte)));
                assert_eq!(open(ClusterId(1), b"key", &token), Ok(clock.clone()));
            }
            clock.record(Dot { actor: Actor { node: NodeId(node), epoch: (node as u32) << 24 }, counter: 1 });
        }
    }

    #[test]
    fn a_corrupt_or_truncated_token_is_rejected() {
        let token = seal(ClusterId(1), b"key", &clock()).to_vec();
        for bit in 0..token.len() * 8 {
            let mut forged = token.clone();
            forged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(open(ClusterId(1), b"key", &forged), Err(Malformed), "bit {bit}");
        }
        (1..token.len())
            .for_each(|len| assert_eq!(open(ClusterId(1), b"key", &token[..len]), Err(Malformed)));
    }
}
