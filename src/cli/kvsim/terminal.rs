//! Adapts reports to the terminal's width and colour support.

use std::env;

use console::{Style, Term};

/// The line width when output is not a terminal.
const WIDTH: usize = 100;

/// Returns the number of columns available to a report.
pub(super) fn width() -> usize {
    let chosen =
        env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok()).filter(|columns| *columns > 0);
    chosen.or_else(|| Some(Term::stdout().size_checked()?.1.into())).unwrap_or(WIDTH)
}

/// Prints a report. On a colour terminal, verdicts and the events that caused a failure are highlighted.
pub(super) fn show(report: &str) {
    for line in report.trim_end_matches('\n').split('\n') {
        let style = match line.trim_start().split([' ', ':']).next().unwrap_or_default() {
            "PASS" => Style::new().green().bold(),
            "SAFETY" | "LIVENESS" | "NONDETERMINISM" | "FAIL" => Style::new().red().bold(),
            "VACUOUS" | "BUDGET" => Style::new().yellow().bold(),
            "kvsim" => Style::new().cyan(),
            _ if line.starts_with(['*', '~']) => Style::new().yellow(),
            _ => Style::new(),
        };
        say!("{}", style.apply_to(line));
    }
}
