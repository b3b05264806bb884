//! [`Edition`]: the version of the simulator's rules that a scenario follows.
//!
//! A correction to the simulator changes the course of most runs, so a regression might no longer lead to the situation
//! that it was saved for. Each regression therefore names its edition. The checks are the same in all editions.

use std::format;

use super::checked::{Checked, refuse};
use super::place::Spanned;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Edition {
    First = 1,
    /// Open loops catch up, overlapping outages keep a node down, a crash does not cancel a pending one or miss a short
    /// job, a killed process or a corrupt frame closes a connection, a new process has a new monotonic clock, and
    /// recovery waits for delayed frames.
    Second,
}

impl Edition {
    pub const LATEST: Edition = Edition::Second;

    pub(super) fn of(number: Option<&Spanned<u8>>) -> Checked<Edition> {
        let Some(number) = number else { return Ok(Edition::LATEST) };
        match number.get_ref() {
            1 => Ok(Edition::First),
            2 => Ok(Edition::Second),
            other => refuse(number.span(), format!("this simulator has no edition {other}"), "1 or 2"),
        }
    }
}
