//! [`StrongPrefixes`]: the prefixes of strong keys (also called registers).

use core::fmt;

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::limits::PREFIXES_MAX;
use crate::base::name::Name;
use crate::base::sorted::OrderBy;

/// The prefix that makes a key strong in every cluster.
const PREFIX: &str = "strong:";

/// The prefixes of a cluster's registers: [`PREFIX`], plus those chosen when the cluster was founded.
///
/// The chosen prefixes are sorted, with redundant ones removed, so two lists that cover the same keys are equal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct StrongPrefixes(Vec<Name>);

impl StrongPrefixes {
    pub fn new(chosen: impl IntoIterator<Item = Name>) -> StrongPrefixes {
        let mut chosen: Vec<Name> = chosen.into_iter().collect();
        // After sorting, a prefix comes before all longer prefixes that begin with it.
        chosen.order();
        let mut all = StrongPrefixes::default();
        for prefix in chosen {
            if !all.cover(prefix.as_bytes()) {
                all.0.push(prefix);
            }
        }
        all
    }

    /// Returns whether the key is a register.
    pub fn cover(&self, key: &[u8]) -> bool {
        key.starts_with(PREFIX.as_bytes()) || self.0.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
    }

    /// Returns all prefixes, starting with the built-in one.
    pub fn all(&self) -> impl Iterator<Item = &str> {
        [PREFIX].into_iter().chain(self.0.iter().map(|prefix| &**prefix))
    }

    /// Returns whether the list is in normal form and within the limits on prefix count and length.
    pub fn is_valid(&self) -> bool {
        self.0.len() <= PREFIXES_MAX
            && self.0.iter().all(Name::is_valid)
            && *self == StrongPrefixes::new(self.0.iter().cloned())
    }
}

/// Formats the prefixes as a list for error messages, such as `strong:, cfg: or lock:`.
impl fmt::Display for StrongPrefixes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, prefix) in self.all().enumerate() {
            let before = match at {
                0 => "",
                at if at == self.0.len() => " or ",
                _ => ", ",
            };
            write!(f, "{before}{prefix}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    fn prefixes(chosen: &[&str]) -> StrongPrefixes {
        StrongPrefixes::new(chosen.iter().map(|prefix| Name::from(*prefix)))
    }

    #[test]
    fn a_key_is_strong_if_it_begins_with_any_of_the_prefixes() {
        let chosen = prefixes(&["lock:", "cfg:"]);
        for (key, is_strong) in [
            ("strong:a", true),
            ("lock:a", true),
            ("cfg:", true),
            ("lock", false),
            ("Lock:a", false),
            ("a:lock:", false),
            ("", false),
        ] {
            assert_eq!(chosen.cover(key.as_bytes()), is_strong, "{key}");
        }
        assert!(!StrongPrefixes::default().cover(b"lock:a"));
        assert_eq!(chosen.to_string(), "strong:, cfg: or lock:");
        assert_eq!(prefixes(&["cfg:"]).to_string(), "strong: or cfg:");
        assert_eq!(StrongPrefixes::default().to_string(), "strong:");
    }

    #[test]
    fn lists_that_cover_the_same_keys_are_equal() {
        let normal = prefixes(&["a:", "b"]);
        assert_eq!(prefixes(&["b:c", "strong:x", "b", "a:", "a:", "a:b"]), normal);
        assert!(normal.is_valid());
        assert!(
            !StrongPrefixes(["b".into(), "a:".into()].into()).is_valid(),
            "an unsorted list should be invalid"
        );
        assert!(!prefixes(&[""]).is_valid(), "an empty prefix would make every key a register");
        let many = |count: usize| {
            StrongPrefixes::new((0..count).map(|number| Name::from(alloc::format!("{number:02}"))))
        };
        assert!(many(PREFIXES_MAX).is_valid() && !many(PREFIXES_MAX + 1).is_valid());
    }
}
