//! The benchmark workloads. Mixes A to D and F are taken from YCSB (Cooper et al., "Benchmarking Cloud Serving Systems
//! with YCSB", 2010).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::ValueEnum;
use rand::distr::Distribution;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rand_distr::Zipf;

/// The Zipf exponent used by YCSB.
const ZIPF_EXPONENT: f64 = 0.99;

/// The request mix. (The comments double as the help text.)
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mix {
    /// Writes to random keys.
    Set,
    /// Reads of random keys.
    Get,
    /// YCSB A: 50% reads and 50% writes, skewed towards a few hot keys.
    A,
    /// YCSB B: 95% reads and 5% writes, skewed towards a few hot keys.
    B,
    /// YCSB C: read-only, skewed towards a few hot keys.
    C,
    /// YCSB D: 95% reads, skewed towards the newest keys, and 5% inserts.
    D,
    /// YCSB F: 50% reads and 50% read-modify-writes (a read, then a write to the same key).
    F,
}

/// The request type. Latencies are measured separately for each type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Read,
    Write,
    /// A read, followed by a write to the same key. The measured latency covers both operations.
    Modify,
}

/// How a request's key is chosen.
#[derive(Clone, Copy, Debug)]
enum Choice {
    Uniform,
    /// A few hot keys receive most of the requests.
    Popular,
    /// The newest keys receive most of the reads, and each write inserts a new key.
    Newest,
}

impl Mix {
    /// Returns the percentage of reads, the type of the remaining requests, and the key distribution.
    fn recipe(self) -> (u32, Kind, Choice) {
        match self {
            Mix::Set => (0, Kind::Write, Choice::Uniform),
            Mix::Get => (100, Kind::Read, Choice::Uniform),
            Mix::A => (50, Kind::Write, Choice::Popular),
            Mix::B => (95, Kind::Write, Choice::Popular),
            Mix::C => (100, Kind::Read, Choice::Popular),
            Mix::D => (95, Kind::Write, Choice::Newest),
            Mix::F => (50, Kind::Modify, Choice::Popular),
        }
    }

    /// Returns whether the mix includes reads and therefore needs preloaded keys.
    pub fn reads(self) -> bool {
        self.recipe().0 > 0
    }
}

/// An infinite sequence of requests, or a sequence that writes each key once.
#[derive(Clone, Debug)]
pub struct Requests {
    /// The request mix, or `None` if the sequence writes each key once.
    mix: Option<Mix>,
    keys: u64,
    /// The number of keys written so far, shared by all connections.
    written: Arc<AtomicU64>,
    ranks: Zipf<f64>,
    draws: SmallRng,
}

impl Requests {
    /// Returns a sequence that writes each key once. `keys` is the number of keys.
    pub fn load(keys: u64) -> Requests {
        let ranks = Zipf::new(keys as f64, ZIPF_EXPONENT).expect("the key count and the exponent are valid");
        Requests { mix: None, keys, written: Arc::default(), ranks, draws: SmallRng::seed_from_u64(0) }
    }

    /// Returns an infinite sequence of requests drawn from `mix`.
    pub fn endless(mix: Mix, keys: u64) -> Requests {
        Requests { mix: Some(mix), written: Arc::new(AtomicU64::new(keys)), ..Requests::load(keys) }
    }

    /// Returns the sequence for connection `number`. Each connection gets a different sequence, and no new key is
    /// inserted twice.
    pub fn of_connection(&self, number: u64) -> Requests {
        Requests { draws: SmallRng::seed_from_u64(number), ..self.clone() }
    }

    /// Returns a random number below `bound`.
    pub fn below(&mut self, bound: usize) -> usize {
        self.draws.random_range(0..bound)
    }
}

/// Yields each request's kind and key number.
impl Iterator for Requests {
    type Item = (Kind, u64);

    fn next(&mut self) -> Option<(Kind, u64)> {
        let Some(mix) = self.mix else {
            let key = self.written.fetch_add(1, Ordering::Relaxed);
            return (key < self.keys).then_some((Kind::Write, key));
        };
        let (reads, other, choice) = mix.recipe();
        let kind = if self.draws.random_range(0..100) < reads { Kind::Read } else { other };
        let key = match (choice, kind) {
            (Choice::Uniform, _) => self.draws.random_range(0..self.keys),
            (Choice::Popular, _) => self.rank(),
            (Choice::Newest, Kind::Read) => self.written.load(Ordering::Relaxed) - 1 - self.rank(),
            (Choice::Newest, _) => self.written.fetch_add(1, Ordering::Relaxed),
        };
        Some((kind, key))
    }
}

impl Requests {
    /// Draws a number below `keys` from a Zipf distribution.
    fn rank(&mut self) -> u64 {
        (self.ranks.sample(&mut self.draws) as u64).clamp(1, self.keys) - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::vec::Vec;

    #[test]
    fn each_key_is_written_by_only_one_connection() {
        let all = Requests::load(1000);
        let (one, mut two) = (all.of_connection(1), all.of_connection(2));
        let mut keys = Vec::new();
        for (kind, key) in one {
            assert_eq!(kind, Kind::Write);
            keys.push(key);
            keys.extend(two.next().map(|(_, key)| key));
        }
        assert_eq!((keys.len(), keys.iter().collect::<BTreeSet<_>>().len()), (1000, 1000));
    }

    #[test]
    fn each_mix_has_the_expected_read_ratio_and_key_skew() {
        const DRAWS: usize = 20_000;
        // The first ten of 1000 keys receive about 40% of the requests under a Zipf distribution, and 1% under a
        // uniform one.
        let shares = [
            (Mix::Set, 0..=0, 0..=2),
            (Mix::Get, 100..=100, 0..=2),
            (Mix::A, 49..=51, 35..=45),
            (Mix::B, 94..=96, 35..=45),
            (Mix::C, 100..=100, 35..=45),
            (Mix::F, 49..=51, 35..=45),
        ];
        for (mix, reads, popular) in shares {
            let drawn: Vec<_> = Requests::endless(mix, 1000).take(DRAWS).collect();
            let share = |of: &dyn Fn(&(Kind, u64)) -> bool| {
                (drawn.iter().filter(|drawn| of(drawn)).count() * 100 + DRAWS / 2) / DRAWS
            };
            assert!(reads.contains(&share(&|drawn| drawn.0 == Kind::Read)), "{mix:?}");
            assert!(popular.contains(&share(&|drawn| drawn.1 < 10)), "{mix:?}: {}", share(&|it| it.1 < 10));
            assert!(drawn.iter().all(|drawn| drawn.1 < 1000), "{mix:?}");
        }
    }

    #[test]
    fn mix_d_inserts_keys_and_reads_the_newest_ones() {
        let (mut newest, mut recent, mut reads) = (999, 0, 0);
        for (kind, key) in Requests::endless(Mix::D, 1000).take(20_000) {
            match kind {
                Kind::Read => {
                    assert!(key <= newest && newest - key < 1000);
                    (recent, reads) = (recent + u64::from(newest - key < 10), reads + 1);
                }
                _ => {
                    assert_eq!(key, newest + 1);
                    newest = key;
                }
            }
        }
        assert!(newest > 1500 && recent * 100 / reads > 30, "{newest} {recent} {reads}");
    }
}
