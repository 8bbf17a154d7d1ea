//! The histograms that `openraft` uses for its internal statistics, which JACO does not read.
//!
//! Replaces the crate of this name, whose tables take 26 MB of memory (ADR 0020). Only the parts
//! that `openraft` uses are implemented.

use std::fmt;
use std::marker::PhantomData;

/// One bucket for zero, and one for each power of two.
const BUCKETS: usize = 65;

/// A histogram whose percentiles are accurate to within a factor of two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: [u64; BUCKETS],
    /// The original type can store user data with each period.
    data: PhantomData<T>,
}

impl<T> Histogram<T> {
    /// Creates an empty histogram.
    pub fn new() -> Self {
        Self {
            counts: [0; BUCKETS],
            data: PhantomData,
        }
    }

    /// Records a single value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Records a value `count` times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        let bucket = (u64::BITS - value.leading_zeros()) as usize;
        self.counts[bucket] = self.counts[bucket].saturating_add(count);
    }

    /// Returns the number of samples and their percentiles.
    pub fn percentile_stats(&self) -> PercentileStats {
        let counts = self.counts.iter();
        let samples = counts.fold(0, |sum: u64, count| sum.saturating_add(*count));
        // Find the lower bound of the bucket that contains the given quantile.
        let at = |thousandths: u64| {
            let rank = u128::from(samples) * u128::from(thousandths) / 1_000;
            let mut seen = 0;
            let bucket = self.counts.iter().position(|count| {
                seen += u128::from(*count);
                seen > rank
            });
            match bucket {
                None | Some(0) => 0,
                Some(bucket) => 1 << (bucket - 1),
            }
        };
        PercentileStats {
            samples,
            p0_1: at(1),
            p1: at(10),
            p5: at(50),
            p10: at(100),
            p50: at(500),
            p90: at(900),
            p99: at(990),
            p99_9: at(999),
        }
    }
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

/// The percentiles of a histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // the field names are self-explanatory
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            samples,
            p50,
            p99,
            p99_9,
            ..
        } = self;
        write!(f, "{samples}, median {p50}, p99 {p99}, p99.9 {p99_9}")
    }
}

/// A text rendering of several histograms, one per line.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart(Vec<(&'static str, PercentileStats)>);

impl AsciiChart {
    /// Creates an empty chart.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a line for a histogram.
    #[must_use]
    // The signature matches the original crate.
    #[allow(clippy::should_implement_trait, clippy::needless_pass_by_value)]
    pub fn add(mut self, name: &'static str, histogram: Histogram) -> Self {
        self.0.push((name, histogram.percentile_stats()));
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.0.iter();
        lines.try_for_each(|(name, stats)| writeln!(f, "{name}: {stats}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_within_a_factor_of_two() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p99, 0);
        (0..1_000).for_each(|value| histogram.record(value));
        histogram.record_n(u64::MAX, 2);
        let stats = histogram.percentile_stats();
        let found = (stats.samples, stats.p0_1, stats.p10, stats.p50, stats.p99_9);
        assert_eq!(found, (1_002, 1, 64, 256, 1 << 63));
    }
}
