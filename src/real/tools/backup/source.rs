//! [`Source`]: where and when a backup was taken, so that an operator can recognise a wrong one.

use std::path::Path;
use std::string::{String, ToString};
use std::time::UNIX_EPOCH;
use std::{fmt, format};

use serde::Serialize;

use crate::node::identity;
use crate::real::tools::backup::inventory::Inventory;
use crate::real::tools::data::ReadOnly;

#[derive(Debug, Serialize)]
pub struct Source {
    node: Option<String>,
    address: Option<String>,
    taken: Option<String>,
}

impl Source {
    pub fn of(backup: &Path, inventory: Option<&Inventory>) -> Source {
        let identity = identity::read(&mut ReadOnly::new(backup)).ok().flatten();
        Source {
            node: identity.map(|identity| identity.node.to_string()),
            address: inventory.and_then(|inventory| inventory.address.clone()),
            taken: inventory
                .and_then(|inventory| utc(inventory.taken.duration_since(UNIX_EPOCH).ok()?.as_secs())),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [node, address, taken] =
            [&self.node, &self.address, &self.taken].map(|part| part.as_deref().unwrap_or("unknown"));
        write!(f, "Source of the backup: node {node}, address {address}, time {taken}")
    }
}

/// Formats a Unix time as in RFC 3339, which ends with the year 9999.
fn utc(seconds: u64) -> Option<String> {
    let (mut day, hour, minute, second) =
        (seconds / 86_400 + 1, seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
    for year in 1970..=9999 {
        let february = 28 + u64::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0));
        for (month, days) in (1..).zip([31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]) {
            if day <= days {
                return Some(format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z"));
            }
            day -= days;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_account_for_leap_years() {
        assert_eq!(utc(1_709_251_199).as_deref(), Some("2024-02-29T23:59:59Z"));
        assert_eq!(utc(1_709_251_200).as_deref(), Some("2024-03-01T00:00:00Z"));
    }
}
