//! Invariants that hold between any two steps of a node. Each type with invariants has a function that checks them. The
//! simulator calls all of these functions after every step, so each check must cost only a few comparisons.

use core::fmt;

/// A violated invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Broken(pub &'static str);

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// Checks one invariant, described by `what`.
pub fn holds(condition: bool, what: &'static str) -> Result<(), Broken> {
    if condition { Ok(()) } else { Err(Broken(what)) }
}
