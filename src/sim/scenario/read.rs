//! Reads a scenario from a file.

use super::Scenario;
use super::meaning;
use crate::file::{self, Problem};

impl Scenario {
    /// Parses the scenario in `text`. `name` is the fallback if the file does not specify one.
    pub fn read(text: &str, name: &str) -> Result<Scenario, Problem> {
        meaning::check(file::read(text)?, name)
    }
}
