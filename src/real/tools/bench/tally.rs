//! [`Tally`]: the results of a benchmark.

use std::collections::BTreeMap;
use std::format;
use std::string::String;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde_json::{Map, Value, json};

use crate::real::tools::bench::mix::Kind;

/// The names of the request kinds, in the order of [`Kind`].
const KINDS: [&str; 3] = ["read", "write", "modify"];
/// The number of significant digits in the recorded latencies.
const DIGITS: u8 = 3;

#[derive(Clone, Debug)]
pub struct Tally {
    /// The latencies of the successful requests of each kind, in nanoseconds.
    latencies: [Histogram<u64>; KINDS.len()],
    /// The number of failed requests, grouped by the first word of the error.
    pub errors: BTreeMap<String, u64>,
    /// The number of reads of missing keys.
    pub missing: u64,
    /// The number of requests that were due but never sent, because the server was too slow or unreachable.
    pub unsent: u64,
    /// The number of connections that were lost or could not be opened.
    pub broken: u64,
}

impl Default for Tally {
    fn default() -> Tally {
        let latencies = KINDS.map(|_| Histogram::new(DIGITS).expect("the number of digits is valid"));
        Tally { latencies, errors: BTreeMap::new(), missing: 0, unsent: 0, broken: 0 }
    }
}

impl Tally {
    pub fn succeeded(&mut self, kind: Kind, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.latencies[kind as usize].record(nanos).expect("the histogram resizes automatically");
    }

    /// Records `count` failed requests whose error starts with `word`.
    pub fn failed(&mut self, word: &str, count: u64) {
        match self.errors.get_mut(word) {
            Some(before) => *before += count,
            None if count > 0 => drop(self.errors.insert(word.into(), count)),
            None => {}
        }
    }

    pub fn add(&mut self, other: &Tally) {
        for (mine, others) in self.latencies.iter_mut().zip(&other.latencies) {
            mine.add(others).expect("histograms with the same settings can be merged");
        }
        other.errors.iter().for_each(|(word, &count)| self.failed(word, count));
        self.missing += other.missing;
        self.unsent += other.unsent;
        self.broken += other.broken;
    }

    /// Returns the number of successful requests.
    pub fn operations(&self) -> u64 {
        self.latencies.iter().map(Histogram::len).sum()
    }

    /// Returns the histogram for each request kind that occurred.
    fn kinds(&self) -> impl Iterator<Item = (&'static str, &Histogram<u64>)> {
        KINDS.into_iter().zip(&self.latencies).filter(|(_, latencies)| !latencies.is_empty())
    }

    /// Returns the results as fields of a JSON object. `seconds` is the duration of the run.
    pub fn json(&self, seconds: f64) -> Map<String, Value> {
        let latencies = self.kinds().map(|(name, all)| {
            let at = |quantile| all.value_at_quantile(quantile);
            let of_kind = json!({
                "count": all.len(), "mean": all.mean() as u64, "p50": at(0.5), "p90": at(0.9), "p99": at(0.99),
                "p999": at(0.999), "max": all.max(),
            });
            (String::from(name), of_kind)
        });
        let latencies: Map<String, Value> = latencies.collect();
        let fields = json!({
            "seconds": seconds, "operations": self.operations(),
            "operations_per_second": self.operations() as f64 / seconds,
            "latency_ns": latencies, "errors": self.errors, "missing": self.missing, "unsent": self.unsent,
            "broken_connections": self.broken,
        });
        let Value::Object(fields) = fields else { unreachable!("the value above is an object") };
        fields
    }

    /// Returns the results as a table. `seconds` is the duration of the run.
    pub fn text(&self, seconds: f64) -> String {
        let row = |name: &str, cells: [String; 8]| {
            format!("{name:<8}{}\n", cells.map(|cell| format!("{cell:>10}")).concat())
        };
        let heads = ["requests", "per s", "mean ms", "p50 ms", "p90 ms", "p99 ms", "p99.9 ms", "max ms"];
        let mut out = row("", heads.map(String::from));
        for (name, all) in self.kinds() {
            let ms = |nanos: f64| format!("{:.3}", nanos / 1e6);
            let at = |quantile| ms(all.value_at_quantile(quantile) as f64);
            let count = (format!("{}", all.len()), format!("{:.0}", all.len() as f64 / seconds));
            let (mean, max) = (ms(all.mean()), ms(all.max() as f64));
            out += &row(name, [count.0, count.1, mean, at(0.5), at(0.9), at(0.99), at(0.999), max]);
        }
        out +=
            &format!("\n{:.0} requests per second over {seconds:.1} s\n", self.operations() as f64 / seconds);
        for (word, count) in &self.errors {
            out += &format!("requests that failed with {word}: {count}\n");
        }
        if self.broken > 0 {
            out += &format!("connections that were lost or could not be opened: {}\n", self.broken);
        }
        if self.missing > 0 {
            out += &format!("reads of missing keys: {}\n", self.missing);
        }
        if self.unsent > 0 {
            out += &format!(
                "requests that were due but not sent: {} (the latencies leave them out; if the server is up, lower \
                 --rate, or raise --connections or --pipeline)\n",
                self.unsent
            );
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merging_tallies_sums_their_counts() {
        let (mut one, mut two) = (Tally::default(), Tally::default());
        one.succeeded(Kind::Read, Duration::from_millis(1));
        two.succeeded(Kind::Read, Duration::from_millis(3));
        two.succeeded(Kind::Write, Duration::from_millis(5));
        two.failed("REJECTED", 2);
        two.failed("CLOSED", 0);
        one.failed("REJECTED", 1);
        one.add(&two);
        let json = one.json(2.0);
        assert_eq!((&json["operations"], &json["operations_per_second"]), (&json!(3), &json!(1.5)));
        assert_eq!(json["errors"], json!({ "REJECTED": 3 }));
        let max = json["latency_ns"]["read"]["max"].as_u64().expect("a number");
        assert!(max.abs_diff(3_000_000) < 3_000, "{max}");
        assert!(json["latency_ns"]["modify"].is_null());
        assert!(one.text(2.0).contains("requests that failed with REJECTED: 3\n"), "{}", one.text(2.0));
    }
}
