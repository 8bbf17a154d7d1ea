//! Lock-free duration histograms, and helpers for encoding counters.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jaco_core::cluster::traffic::{BUCKET_ENDS, BUCKETS};
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// Encodes counters without labels, each given as (name, help, count).
///
/// # Errors
///
/// Returns the encoder's errors.
pub(crate) fn encode_counters<const N: usize>(
    encoder: &mut DescriptorEncoder<'_>,
    counters: [(&str, &str, &AtomicU64); N],
) -> std::fmt::Result {
    for (name, help, count) in counters {
        let mut counter = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        let count = count.load(Ordering::Relaxed);
        counter.encode_counter::<NoLabelSet, _, u64>(&count, None)?;
    }
    Ok(())
}

/// A histogram of durations.
#[derive(Debug, Default)]
pub(crate) struct Histogram {
    buckets: [AtomicU64; BUCKETS],
    /// Sum of all durations, in microseconds.
    sum: AtomicU64,
}

impl Histogram {
    /// Adds a duration to the histogram.
    pub(crate) fn observe(&self, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let at = BUCKET_ENDS.iter().position(|&end| micros <= end);
        self.buckets[at.unwrap_or(BUCKET_ENDS.len())].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(micros, Ordering::Relaxed);
    }

    /// Returns the count of each bucket.
    pub(crate) fn counts(&self) -> [u64; BUCKETS] {
        self.buckets
            .each_ref()
            .map(|count| count.load(Ordering::Relaxed))
    }

    /// Encodes the histogram, with durations in seconds.
    ///
    /// # Errors
    ///
    /// Returns the encoder's errors.
    pub(crate) fn encode(&self, mut encoder: MetricEncoder<'_>) -> std::fmt::Result {
        let seconds = |micros: u64| Duration::from_micros(micros).as_secs_f64();
        let counts = self.counts();
        // The encoder derives the `+Inf` bucket from the total count.
        let ends = BUCKET_ENDS.iter().map(|&end| seconds(end));
        let buckets: Vec<_> = ends.zip(counts).collect();
        let count = counts.iter().sum();
        let sum = seconds(self.sum.load(Ordering::Relaxed));
        encoder.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
    }
}
