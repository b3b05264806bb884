//! [`Plot`]: what all the parts of a volley share.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::rng::Stream;
use crate::sim::scenario::swarm::draws::pick;

/// The time of the first round.
pub const FIRST: u64 = 2_500;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Quorums {
    Strict,
    /// Sloppy quorums amid any faults.
    Sloppy,
    /// Sloppy quorums, with faults so mild that every command must have the same effect as in Redis.
    Exact,
}

pub struct Plot {
    pub quorums: Quorums,
    pub founders: u64,
    /// The founders and the nodes that join later.
    pub nodes: u64,
    pub n: u64,
    pub rounds: u64,
    /// The time between two rounds.
    pub gap: u64,
    /// The founders that never leave, in a random order. With [`Quorums::Exact`], only the first one misses writes.
    pub members: Vec<String>,
    /// Whether a disk loses data.
    pub has_loss: bool,
    /// The faults as TOML.
    pub faults: Vec<String>,
}

impl Plot {
    pub fn draw(draws: &mut Stream) -> Plot {
        let quorums =
            pick(draws, &[Quorums::Strict, Quorums::Strict, Quorums::Exact, Quorums::Exact, Quorums::Sloppy]);
        let founders = pick(draws, &[3, 3, 4, 4, 5, 6]);
        let n = if quorums == Quorums::Exact { 3 } else { pick(draws, &[2, 3, 3, 3, 5]).min(founders) };
        let mut members: Vec<String> = (1..=founders).map(|node| format!("n{node}")).collect();
        draws.shuffle(&mut members);
        let (rounds, gap) = (pick(draws, &[3, 3, 4, 5]), pick(draws, &[600, 1_000, 2_500]));
        Plot {
            quorums,
            founders,
            nodes: founders,
            n,
            rounds,
            gap,
            members,
            has_loss: false,
            faults: Vec::new(),
        }
    }

    /// Returns the time of a round, counting from 0.
    pub fn start(&self, round: u64) -> u64 {
        FIRST + round * self.gap
    }

    pub fn last(&self) -> u64 {
        self.start(self.rounds - 1)
    }

    pub fn end(&self) -> u64 {
        self.last() + 2_500
    }

    /// Returns a random member other than `except`.
    pub fn member(&self, except: Option<&String>, draws: &mut Stream) -> String {
        let others: Vec<&String> = self.members.iter().filter(|&name| Some(name) != except).collect();
        pick(draws, &others).clone()
    }

    pub fn add(&mut self, kind: &str, at: u64, details: &str) {
        self.faults.push(format!("{kind} = {{ at = '{at}ms', {details} }}"));
    }
}
