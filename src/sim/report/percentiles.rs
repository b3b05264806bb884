//! Computes [`Percentiles`] of integer samples, such as latencies.

use hdrhistogram::Histogram;

/// Percentiles accurate to three significant digits. The maximum is exact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Percentiles {
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p999: u64,
    pub max: u64,
}

impl Percentiles {
    /// Returns the percentiles of `values`, or `None` if there are no values.
    pub fn of(values: impl IntoIterator<Item = u64>) -> Option<Percentiles> {
        let mut histogram = Histogram::<u64>::new(3).expect("3 significant digits are supported");
        let mut max = 0;
        for value in values {
            histogram.record(value).expect("the histogram grows as needed");
            max = max.max(value);
        }
        let at = |quantile| histogram.value_at_quantile(quantile).min(max);
        (!histogram.is_empty()).then(|| Percentiles {
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            max,
        })
    }

    /// Returns each percentile with the name used for it in scenario files and reports.
    pub fn named(&self) -> [(&'static str, u64); 5] {
        let Percentiles { p50, p90, p99, p999, max } = *self;
        [("p50", p50), ("p90", p90), ("p99", p99), ("p999", p999), ("max", max)]
    }
}
