//! [`Judgement`]: whether a history satisfies a guarantee.

use core::fmt;
use std::string::String;

use crate::sim::judge::check::finding::{Check, Findings};
use crate::sim::scenario::guarantee::Guarantee;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    Holds,
    Broken,
    /// The history does not contain enough information, or deciding would take too long.
    Undecided,
}

impl fmt::Display for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Held::Holds => "holds",
            Held::Broken => "broken",
            Held::Undecided => "undecided",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judgement {
    pub guarantee: Guarantee,
    pub held: Held,
    /// What was examined, what violated the guarantee, or why the judgement is undecided.
    pub check: Check,
}

impl Judgement {
    pub fn of(guarantee: Guarantee, broken: Findings, undecided: Findings, looked_at: String) -> Judgement {
        let name = guarantee.name();
        let broken = broken.conclude(name, looked_at);
        if !broken.ok {
            return Judgement { guarantee, held: Held::Broken, check: broken };
        }
        let check = undecided.conclude(name, broken.detail);
        Judgement { guarantee, held: if check.ok { Held::Holds } else { Held::Undecided }, check }
    }
}
