//! The consistency knobs of a request: a single table that lists the type and default of each knob, and the rule that
//! determines which setting takes precedence.
//!
//! A knob can be set per request, per connection, or in the configuration of the node that the client contacted. The
//! most specific setting wins ([`Options::or`], [`Options::resolve`]). A forwarded request carries the resolved values,
//! so other nodes' defaults do not affect it.
//!
//! Instead of setting individual knobs, most users choose a [`Word`], which sets several knobs at once
//! ([`Options::of`]).

use core::fmt;

use alloc::format;
use alloc::string::String;

use crate::base::codec::{Decode, Encode};
use crate::base::time::Duration;
use crate::node::setting::Setting;
pub use crate::node::setting::{Durability, TIMEOUT_MAX, Word};
use crate::quorum::tally::Level;

macro_rules! knobs {
    ($($(#[doc = $doc:literal])+ $name:ident: $type:ty = $default:expr,)+) => {
        /// The knobs set by one source. `None` defers to the next source. In order of precedence, the sources are the
        /// request, its connection and the node.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
        pub struct Options {
            $(pub $name: Option<$type>,)+
        }

        /// A value for every knob. Reads use `r`, `pr`, `zones`, `sloppy` and `timeout`; writes use all knobs except
        /// `r` and `pr`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub struct Consistency {
            $($(#[doc = $doc])+ pub $name: $type,)+
        }

        impl Default for Consistency {
            fn default() -> Consistency {
                Consistency { $($name: $default,)+ }
            }
        }

        impl From<Consistency> for Options {
            fn from(all: Consistency) -> Options {
                Options { $($name: Some(all.$name),)+ }
            }
        }

        impl Options {
            /// The names of all knobs, as spelled in files and commands (commands are case-insensitive).
            pub const NAMES: &[&str] = &[$(stringify!($name),)+];

            /// Returns these settings, taking any unset knobs from `farther`.
            pub fn or(&self, farther: &Options) -> Options {
                Options { $($name: self.$name.or(farther.$name),)+ }
            }

            /// Returns the settings that `nearer` does not override.
            pub fn except(&self, nearer: &Options) -> Options {
                Options { $($name: self.$name.filter(|_| nearer.$name.is_none()),)+ }
            }

            /// Returns a value for every knob, using the node's default for each unset knob.
            pub fn resolve(&self, node: &Consistency) -> Consistency {
                Consistency { $($name: self.$name.unwrap_or(node.$name),)+ }
            }

            /// Returns whether every knob is set. Requests between nodes must set every knob.
            pub fn is_resolved(&self) -> bool {
                $(self.$name.is_some())&&+
            }

            /// Returns whether the knob called `name` is set.
            pub fn sets(&self, name: &str) -> bool {
                self.values().any(|(set, _)| set == name)
            }

            /// Returns the name and value of each knob that is set, in the text form accepted by [`Options::set`].
            pub fn values(&self) -> impl Iterator<Item = (&'static str, String)> {
                let all = [$((stringify!($name), self.$name.as_ref().map(Setting::print)),)+];
                all.into_iter().filter_map(|(name, value)| Some((name, value?)))
            }

            /// Sets the knob called `name` to the value parsed from `text`. The error lists the allowed values or, if
            /// there is no such knob, the valid names.
            pub fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
                match name {
                    $(stringify!($name) => {
                        self.$name = Some(Setting::parse(text).ok_or_else(<$type as Setting>::allowed)?);
                    })+
                    _ => return Err(Options::NAMES.join(", ")),
                }
                Ok(())
            }
        }
    };
}

// The wire format depends on the order of the knobs.
knobs! {
    /// The number of replicas that must reply to a read.
    r: Level = Level::Quorum,
    /// The number of replicas that must acknowledge a write. A replica acknowledges a write once the write is on disk
    /// or, if `dw` allows, in memory.
    w: Level = Level::Quorum,
    /// The number of actual replicas that must reply to a read. Stand-ins do not count, even if `sloppy` is set.
    pr: Level = Level::Count(0),
    /// The number of actual replicas that must acknowledge a write. Stand-ins do not count, even if `sloppy` is set.
    pw: Level = Level::Count(0),
    /// The number of replicas that must have a write on disk.
    dw: Durability = Durability::AsAcknowledged,
    /// The minimum number of distinct zones that the responding replicas must span. 0 means no minimum.
    zones: u8 = 0,
    /// Whether stand-ins count towards `r` and `w` in place of unresponsive replicas. For a write, a stand-in counts
    /// once it has stored the write on disk as a hint.
    sloppy: bool = true,
    /// The maximum time a request waits for its quorum. On timeout, the client receives an error stating how many nodes
    /// replied.
    timeout: Duration = Duration::from_secs(2),
}

impl Options {
    /// Returns the knob settings for the consistency mode `word`.
    pub fn of(word: Word) -> Options {
        let sloppy = word == Word::Available;
        let (r, w) = (Some(Level::Quorum), Some(Level::Quorum));
        Options { r, w, sloppy: Some(sloppy), ..Options::default() }
    }
}

/// A setting that is invalid, either on its own or in combination with others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The invalid field, as spelled in configuration files.
    pub field: &'static str,
    /// A description of the problem, including the invalid value.
    pub message: String,
    /// The allowed values.
    pub allowed: String,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; allowed: {}", self.message, self.allowed)
    }
}

impl Consistency {
    /// Rejects settings that can never be satisfied with `n` replicas per key. The number of available zones depends on
    /// the layout, so zone requirements are checked at request time.
    pub fn validate(&self, n: u8) -> Result<(), ConfigError> {
        let refuse = |field, value: &dyn fmt::Display, why: &str, allowed| {
            let message = format!("{field} = {value} is not valid{why}");
            Err(ConfigError { field, message, allowed })
        };
        let too_many = format!(" with n = {n}");
        let levels = |low| format!("{low} to {n}, one, quorum, all, local-quorum or each-quorum");
        for (field, level) in [("r", self.r), ("w", self.w)] {
            if level.needed(n).is_err() {
                let why = if level == Level::Count(0) { "" } else { &too_many };
                return refuse(field, &level, why, levels(1));
            }
        }
        let dw = match self.dw {
            Durability::AsAcknowledged => Level::Count(0),
            Durability::Replicas(level) => level,
        };
        for (field, level) in [("pr", self.pr), ("pw", self.pw), ("dw", dw)] {
            if level != Level::Count(0) && level.needed(n).is_err() {
                return refuse(field, &level, &too_many, levels(0));
            }
        }
        if self.zones > n {
            return refuse("zones", &self.zones, &too_many, format!("0 to {n}"));
        }
        if self.timeout == Duration::ZERO || self.timeout > TIMEOUT_MAX {
            return refuse("timeout", &self.timeout, "", format!("more than 0s, up to {TIMEOUT_MAX}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use proptest::option::of;
    use proptest::prelude::*;

    fn levels() -> impl Strategy<Value = Level> {
        let named = [Level::One, Level::Quorum, Level::All, Level::LocalQuorum, Level::EachQuorum];
        prop_oneof![(0u8..8).prop_map(Level::Count), proptest::sample::select(named.to_vec())]
    }

    fn options() -> impl Strategy<Value = Options> {
        let durability =
            prop_oneof![Just(Durability::AsAcknowledged), levels().prop_map(Durability::Replicas)];
        let four = (of(levels()), of(levels()), of(levels()), of(levels()));
        let timeout = (1u64..9).prop_map(Duration::from_secs);
        (four, of(durability), of(0u8..8), of(any::<bool>()), of(timeout)).prop_map(
            |((r, w, pr, pw), dw, zones, sloppy, timeout)| Options {
                r,
                w,
                pr,
                pw,
                dw,
                zones,
                sloppy,
                timeout,
            },
        )
    }

    proptest! {
        #[test]
        fn the_most_specific_setting_of_each_knob_wins(
            request in options(), connection in options(), node in options(), rest in options(),
        ) {
            let built_in = Consistency { timeout: TIMEOUT_MAX, ..Consistency::default() };
            let node = node.or(&rest).resolve(&built_in);
            let got = request.or(&connection).resolve(&node);
            prop_assert_eq!(got.r, request.r.or(connection.r).unwrap_or(node.r));
            prop_assert_eq!(got.w, request.w.or(connection.w).unwrap_or(node.w));
            prop_assert_eq!(got.pr, request.pr.or(connection.pr).unwrap_or(node.pr));
            prop_assert_eq!(got.pw, request.pw.or(connection.pw).unwrap_or(node.pw));
            prop_assert_eq!(got.dw, request.dw.or(connection.dw).unwrap_or(node.dw));
            prop_assert_eq!(got.zones, request.zones.or(connection.zones).unwrap_or(node.zones));
            prop_assert_eq!(got.sloppy, request.sloppy.or(connection.sloppy).unwrap_or(node.sloppy));
            prop_assert_eq!(got.timeout, request.timeout.or(connection.timeout).unwrap_or(node.timeout));
            let sent = Options::from(got);
            prop_assert!(sent.is_resolved());
            prop_assert_eq!(sent.resolve(&built_in), got, "other nodes' defaults should have no effect");
            let inherited = connection.except(&request);
            prop_assert_eq!(request.or(&inherited), request.or(&connection));
            prop_assert!(!inherited.values().any(|(name, _)| request.sets(name)));
            let mut read = Options::default();
            for (name, value) in request.values() {
                prop_assert_eq!(read.set(name, &value), Ok(()));
            }
            prop_assert_eq!(read, request, "settings should round-trip through their text form");
        }

        /// A consistency mode sets only R, W and `sloppy`. All other knobs come from the connection or node.
        #[test]
        fn a_mode_determines_who_counts_towards_a_quorum(n in 1u8..=7, farther in options(), at in 0usize..2) {
            let word = [Word::Available, Word::Quorum][at];
            let got = Options::of(word).or(&farther).resolve(&Consistency::default());
            let majority = Ok(n / 2 + 1);
            prop_assert_eq!((got.r.needed(n), got.w.needed(n)), (majority, majority));
            prop_assert_eq!(got.sloppy, word == Word::Available);
            let others = Options { r: None, w: None, sloppy: None, ..farther };
            let rest = Options { r: None, w: None, sloppy: None, ..Options::of(word).or(&others) };
            prop_assert_eq!(rest, others);
        }
    }

    #[test]
    fn the_default_mode_is_available_and_only_strong_keys_are_linearizable() {
        let default = Options::of(Word::Available).resolve(&Consistency::default());
        assert_eq!(default, Consistency::default());
        assert_eq!(Word::parse("available"), Ok(Word::Available));
        assert!(Word::parse("linearizable").is_err_and(|why| why.contains("strong:")));
        assert_eq!(Word::parse("strong"), Err("available or quorum".into()));
    }

    /// The client interface looks up each rejection's knob by name, so every such name must be in [`Options::NAMES`].
    #[test]
    fn every_knob_named_in_a_rejection_is_in_the_table() {
        use crate::quorum::need::Knob;
        let all = [Knob::R, Knob::Pr, Knob::W, Knob::Pw, Knob::Dw, Knob::Zones, Knob::Timeout];
        assert!(all.iter().all(|knob| Options::NAMES.contains(&knob.to_string().as_str())));
    }
}
