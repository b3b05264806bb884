//! Consistency levels, shared by reads and writes.

use core::fmt;
use core::str::FromStr;

use alloc::string::String;

use crate::base::codec::{Decode, Encode};
use crate::base::limits::N_MAX;

/// The number of distinct nodes that must respond: the value of R, W, PR, PW or DW.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Level {
    One,
    /// A majority of the N replicas.
    Quorum,
    All,
    /// A majority of the replicas in the zone of the node that received the request.
    LocalQuorum,
    /// A majority of the replicas in every zone that contains a replica.
    EachQuorum,
    /// A fixed number. Zero means no requirement and is allowed only for PR, PW and DW.
    Count(u8),
}

/// The reason a demand can never be met. A request with such a demand is rejected, because demands are never weakened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Impossible {
    Zero,
    MoreThanReplicas {
        asked: u8,
        n: u8,
    },
    /// No replica of the key is in the zone of the node that received the request.
    NoLocalReplica,
    MoreThanZones {
        asked: u8,
        zones: u8,
    },
    /// The timeout is zero or exceeds the limit.
    Timeout {
        max_ms: u64,
    },
}

impl Level {
    /// Returns the minimum number of responses needed with `n` replicas. For zone-dependent levels, the result is 1,
    /// which is only a lower bound. [`Replicas::need`](super::need::Replicas::need) returns the exact condition.
    pub fn needed(self, n: u8) -> Result<u8, Impossible> {
        assert!((1..=N_MAX).contains(&n), "a layout must have 1..=N_MAX replicas");
        match self {
            Level::One | Level::LocalQuorum | Level::EachQuorum => Ok(1),
            Level::Quorum => Ok(n / 2 + 1),
            Level::All => Ok(n),
            Level::Count(0) => Err(Impossible::Zero),
            Level::Count(asked) if asked > n => Err(Impossible::MoreThanReplicas { asked, n }),
            Level::Count(asked) => Ok(asked),
        }
    }

    /// Returns whether this level is known to need more than half of `n` replicas.
    pub fn is_majority(self, n: u8) -> bool {
        self.needed(n).is_ok_and(|needed| needed > n / 2)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Level::One => f.write_str("one"),
            Level::Quorum => f.write_str("quorum"),
            Level::All => f.write_str("all"),
            Level::LocalQuorum => f.write_str("local-quorum"),
            Level::EachQuorum => f.write_str("each-quorum"),
            Level::Count(count) => write!(f, "{count}"),
        }
    }
}

impl fmt::Display for Impossible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Impossible::Zero => f.write_str("at least 1 response is required"),
            Impossible::MoreThanReplicas { asked, n } => {
                write!(f, "{asked} responses are required, but n is {n}")
            }
            Impossible::NoLocalReplica => f.write_str("the key has no replica in this node's zone"),
            Impossible::MoreThanZones { asked, zones } => {
                write!(f, "{asked} zones are required, but the replicas span only {zones}")
            }
            Impossible::Timeout { max_ms } => write!(f, "it must be 1 to {max_ms} milliseconds"),
        }
    }
}

/// The accepted spellings of a level.
pub const LEVELS: &str = "one, quorum, all, local-quorum, each-quorum or a number from 0 to 7";

const _: () = assert!(N_MAX == 7, "LEVELS must be updated when N_MAX changes");

/// A string that is not a valid level.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UnknownLevel(String);

impl fmt::Display for UnknownLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.as_bytes().escape_ascii();
        write!(f, "unknown level \"{text}\": use {LEVELS}")
    }
}

impl FromStr for Level {
    type Err = UnknownLevel;

    /// Accepts lower-case names and plain decimal numbers, so that each level has only one spelling.
    fn from_str(text: &str) -> Result<Level, UnknownLevel> {
        let named = match text {
            "one" => Some(Level::One),
            "quorum" => Some(Level::Quorum),
            "all" => Some(Level::All),
            "local-quorum" => Some(Level::LocalQuorum),
            "each-quorum" => Some(Level::EachQuorum),
            _ => (0..=N_MAX).map(Level::Count).find(|level| alloc::format!("{level}") == text),
        };
        // The error quotes only the beginning of a long string.
        named.ok_or_else(|| UnknownLevel(text.chars().take(32).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use alloc::vec::Vec;

    #[test]
    fn each_level_requires_the_correct_number_of_responses() {
        let needed: Vec<_> =
            (1..=7).map(|n| Level::Quorum.needed(n).expect("a quorum is achievable")).collect();
        assert_eq!(needed, [1, 2, 2, 3, 3, 4, 4]);
        assert_eq!(Level::One.needed(3), Ok(1));
        assert_eq!(Level::All.needed(3), Ok(3));
        assert_eq!(Level::Count(3).needed(3), Ok(3));
    }

    #[test]
    fn an_impossible_count_is_an_error() {
        assert_eq!(Level::Count(0).needed(3), Err(Impossible::Zero));
        assert_eq!(Level::Count(4).needed(3), Err(Impossible::MoreThanReplicas { asked: 4, n: 3 }));
    }

    #[test]
    fn every_level_round_trips_through_text() {
        let quorums = [Level::Quorum, Level::LocalQuorum, Level::EachQuorum];
        let named = [Level::One, Level::All].into_iter().chain(quorums);
        for level in named.chain((0..=N_MAX).map(Level::Count)) {
            assert_eq!(level.to_string().parse(), Ok(level));
        }
        for text in ["", "two", "ONE", "local_quorum", "8", "-1", "+1", "01", " 1", "999999999999999999999"] {
            assert!(text.parse::<Level>().is_err(), "{text}");
        }
        assert_eq!(
            "a\nb".parse::<Level>().map_err(|error| error.to_string()),
            Err(alloc::format!("unknown level \"a\\nb\": use {LEVELS}"))
        );
    }
}
