//! Reports on a run: for people as text ([`text`] with a [`picture`]) or as a page ([`page`] with a [`chart`]), and for
//! tools as [`json`]. If a run fails, the text report begins with a page that shows what went wrong ([`failure`]). This
//! page describes operations and faults in the form of a [`story`]. The reports are based on [`stats`], [`series`] and
//! [`timeline`]. [`wrap`] fits text to the width of a terminal.

pub mod chart;
pub mod failure;
pub mod json;
pub mod options;
pub mod page;
pub mod percentiles;
pub mod picture;
pub mod series;
pub mod stats;
pub mod story;
pub mod text;
pub mod timeline;
pub mod wrap;

use std::string::String;

/// Information about a run that its world does not contain.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The command line that reproduces the run.
    pub replay: String,
    /// The real time that the run took, in nanoseconds. The simulator itself never reads a real clock.
    pub wall_ns: u64,
    /// The number of columns that text may use.
    pub width: usize,
}
