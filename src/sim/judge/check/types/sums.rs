//! [`Sums`]: the values that a counter may have, given which of its increments a reader may have observed.

use core::cell::OnceCell;
use std::format;
use std::vec::Vec;

use super::edits::{Edit, Known};
use crate::base::sorted::SortedSet;
use crate::sim::judge::check::finding::Finding;

/// The check tries every subset of the uncertain increments if there are at most this many.
pub(super) const MAYBE_MAX: usize = 16;
/// The same limit for a key that has been deleted. Such a key tends to have many uncertain increments at every read.
pub(super) const MAYBE_DELETED_MAX: usize = 8;

pub(super) struct Sums {
    /// The sum of the increments that certainly count.
    sure: i64,
    maybe: Vec<i64>,
    /// The sums of the negative and of the positive increments in `maybe`.
    bounds: (i64, i64),
    /// With more uncertain increments than this, only the bounds are checked.
    tried_max: usize,
    subsets: OnceCell<SortedSet<i64>>,
}

impl Sums {
    /// Creates the sums of `steps`. `known` returns whether the value reflects an increment.
    pub fn of<'a>(
        steps: impl Iterator<Item = &'a Edit<'a>>,
        known: impl Fn(&Edit) -> Known,
        tried_max: usize,
    ) -> Sums {
        let (mut sure, mut maybe) = (0, Vec::new());
        for step in steps {
            match known(step) {
                Known::Yes => sure += step.step,
                Known::Maybe => maybe.push(step.step),
                Known::No => continue,
            }
            if step.is_forgotten {
                maybe.extend(std::iter::repeat_n(step.step, step.tries as usize - 1));
            }
        }
        let sum_of = |sign: i64| maybe.iter().filter(|step| step.signum() == sign).sum();
        Sums { sure, bounds: (sum_of(-1), sum_of(1)), maybe, tried_max, subsets: OnceCell::new() }
    }

    pub fn contains(&self, sum: i64) -> bool {
        let rest = sum.saturating_sub(self.sure);
        (self.bounds.0..=self.bounds.1).contains(&rest)
            && (rest == 0 || self.maybe.len() > self.tried_max || self.subsets().contains(&rest))
    }

    /// Returns the finding for a `value` that the increments do not explain.
    pub fn mismatch(&self, value: &str) -> Finding {
        let (sure, maybe) = (self.sure, self.maybe.len());
        let text = format!(
            "{value}: {sure} is certain, and no subset of the uncertain increments ({maybe}) adds up to the rest"
        );
        Finding::new("wrong-sum", text)
    }

    fn subsets(&self) -> &SortedSet<i64> {
        self.subsets.get_or_init(|| {
            let mut sums = SortedSet::from([0]);
            for step in &self.maybe {
                let with: Vec<i64> = sums.iter().map(|sum| sum + step).collect();
                sums.extend(with);
            }
            sums
        })
    }
}
