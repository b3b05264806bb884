//! [`Progress`]: shows on standard error that a long search is alive, and how far it has got.

use std::io::{self, IsTerminal};
use std::string::String;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{eprintln, format};

use indicatif::{ProgressBar, ProgressStyle};

/// The seconds between two lines of progress if there is no terminal for a spinner.
const LINE_EVERY: u64 = 15;

pub(super) struct Progress {
    bar: ProgressBar,
    limit: Duration,
    /// The number of the last interval in which a line was printed.
    printed: AtomicU64,
}

impl Progress {
    pub fn begin(state: &str, limit: Duration) -> Progress {
        let mut bar = ProgressBar::hidden();
        if io::stderr().is_terminal() {
            let style = ProgressStyle::with_template("{spinner} {msg}, {elapsed}");
            bar = ProgressBar::new_spinner()
                .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
            bar.enable_steady_tick(Duration::from_millis(100));
        }
        Progress { bar: bar.with_message(String::from(state)), limit, printed: AtomicU64::new(0) }
    }

    pub fn set(&self, state: String) {
        self.bar.set_message(state);
    }

    /// Prints a line if one is due, and returns whether the search has time left.
    pub fn proceed(&self) -> bool {
        let elapsed = self.bar.elapsed();
        if let Some(line) = self.line(elapsed.as_secs()).filter(|_| self.bar.is_hidden()) {
            eprintln!("{line}");
        }
        elapsed < self.limit
    }

    fn line(&self, seconds: u64) -> Option<String> {
        let interval = seconds / LINE_EVERY;
        let is_due = self.printed.fetch_max(interval, Ordering::Relaxed) < interval;
        is_due.then(|| format!("kvsim: {} ({seconds}s of --time {:?})", self.bar.message(), self.limit))
    }

    pub fn end(&self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_search_prints_one_line_per_interval() {
        let progress = Progress::begin("shrinking", Duration::from_secs(300));
        let lines = [14, 16, 17].map(|seconds| progress.line(seconds));
        assert_eq!(lines, [None, Some("kvsim: shrinking (16s of --time 300s)".into()), None]);
    }
}
