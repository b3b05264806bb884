//! The values of the consistency knobs and their text representations, shared by configuration files and commands.

use core::fmt;
use core::str::FromStr;

use alloc::format;
use alloc::string::{String, ToString};

use crate::base::codec::{Decode, Encode};
use crate::base::limits::N_MAX;
use crate::base::time::Duration;
use crate::quorum::tally::{LEVELS, Level, UnknownLevel};

/// The longest timeout that a request may specify.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// A named consistency level for a request: shorthand for specific values of R, W and `sloppy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Word {
    /// Dynamo's sloppy quorum: the first N responsive nodes on the ring participate, so both sides of a partition
    /// continue to serve reads and writes. Once the partition heals, values written to the same key on different sides
    /// become siblings.
    Available,
    /// Only replicas count, so a read reflects every write that was acknowledged before the read began. During a
    /// partition, clients on a side without a quorum receive errors.
    Quorum,
    /// A key has only one value at a time, as required for locks and conditional writes. Requests cannot select this
    /// level yet, but strong keys, such as those that begin with `strong:`, are always linearizable.
    Linearizable,
}

impl Word {
    pub const ALL: [Word; 3] = [Word::Available, Word::Quorum, Word::Linearizable];

    pub fn name(self) -> &'static str {
        match self {
            Word::Available => "available",
            Word::Quorum => "quorum",
            Word::Linearizable => "linearizable",
        }
    }

    /// Parses `text` as a consistency level for a request. The error lists the allowed levels.
    pub fn parse(text: &str) -> Result<Word, String> {
        match Word::ALL.into_iter().find(|word| word.name() == text) {
            Some(Word::Linearizable) => {
                Err("available or quorum; keys that begin with strong: are always linearizable".into())
            }
            Some(word) => Ok(word),
            None => Err("available or quorum".into()),
        }
    }
}

/// The point at which a node's acknowledgement of a write counts towards the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Durability {
    /// Acknowledgements count once the write is on disk.
    AsAcknowledged,
    /// Acknowledgements count once the write is in memory. In addition, the given number of replicas must have the
    /// write on disk. If the number is 0, an acknowledged write is lost if all the nodes holding it crash
    /// simultaneously.
    Replicas(Level),
}

/// The text representation of a knob's value.
pub(super) trait Setting: fmt::Display + Sized {
    fn parse(text: &str) -> Option<Self>;

    fn print(&self) -> String {
        self.to_string()
    }

    /// Returns the accepted values, for error messages.
    fn allowed() -> String;
}

impl Setting for Level {
    fn parse(text: &str) -> Option<Level> {
        text.parse().ok()
    }

    fn allowed() -> String {
        LEVELS.into()
    }
}

impl Setting for Durability {
    fn parse(text: &str) -> Option<Durability> {
        text.parse().ok()
    }

    fn allowed() -> String {
        format!("w, {LEVELS}")
    }
}

/// The text representation of a zone count.
impl Setting for u8 {
    fn parse(text: &str) -> Option<u8> {
        text.parse().ok().filter(|&count| count <= N_MAX)
    }

    fn allowed() -> String {
        format!("0 to {N_MAX}")
    }
}

impl Setting for bool {
    fn parse(text: &str) -> Option<bool> {
        text.parse().ok()
    }

    fn allowed() -> String {
        "true or false".into()
    }
}

/// The text representation of a timeout, in milliseconds.
impl Setting for Duration {
    fn parse(text: &str) -> Option<Duration> {
        let span = Duration::from_millis(text.parse().ok()?);
        (Duration::ZERO < span && span <= TIMEOUT_MAX).then_some(span)
    }

    fn print(&self) -> String {
        self.as_millis().to_string()
    }

    fn allowed() -> String {
        format!("1 to {} milliseconds", TIMEOUT_MAX.as_millis())
    }
}

impl fmt::Display for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Durability::AsAcknowledged => f.write_str("w"),
            Durability::Replicas(level) => level.fmt(f),
        }
    }
}

impl FromStr for Durability {
    type Err = UnknownLevel;

    /// Parses either `w` (acknowledgements count once the write is on disk) or a level.
    fn from_str(text: &str) -> Result<Durability, UnknownLevel> {
        if text == "w" { Ok(Durability::AsAcknowledged) } else { text.parse().map(Durability::Replicas) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_round_trip_through_text() {
        let all = [Durability::AsAcknowledged, Durability::Replicas(Level::Count(0))];
        for durability in all.into_iter().chain([Durability::Replicas(Level::LocalQuorum)]) {
            assert_eq!(Setting::parse(&durability.print()), Some(durability));
        }
        assert!("W".parse::<Durability>().is_err());
    }
}
