//! Renders a run's report as text ([`text`] with a [`picture`]), as a web page ([`page`] with a [`chart`]), or as
//! machine-readable [`json`]. If a run fails, the text report starts with a [`failure`] summary, which shows what went
//! wrong and presents the operations and faults as a [`story`]. The reports are based on [`stats`], [`series`],
//! [`partition`] and [`timeline`]. [`wrap`] fits text to the terminal width.

pub mod chart;
pub mod failure;
pub mod json;
pub mod options;
pub mod page;
pub mod partition;
pub mod percentiles;
pub mod picture;
pub mod series;
pub mod stats;
pub mod story;
pub mod text;
pub mod timeline;
pub mod wrap;

use std::string::String;

/// Details of a run that are not stored in its world.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The command line that reproduces the run.
    pub replay: String,
    /// The run's wall-clock duration, in nanoseconds. The simulator itself never reads a real clock.
    pub wall_ns: u64,
    /// The number of columns available for text.
    pub width: usize,
}
