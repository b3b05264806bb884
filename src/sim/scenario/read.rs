//! Reads a scenario from a file.

use super::Scenario;
use super::meaning;
use crate::file::{self, Problem};

impl Scenario {
    /// Parses the scenario in `text`. Uses `name` if the file does not specify a name.
    pub fn read(text: &str, name: &str) -> Result<Scenario, Problem> {
        meaning::check(file::read(text)?, name)
    }
}
