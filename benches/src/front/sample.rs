//! The measurements of one load run.

/// Throughput, latency and CPU time of one run.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// Throughput in requests per second.
    pub rate: f64,
    /// Median latency in microseconds, or zero if the generator does not report it.
    pub p50: f64,
    /// 99th percentile latency in microseconds, or zero if the generator does not report it.
    pub p99: f64,
    /// The proxy's CPU time per request, in microseconds.
    pub cpu: f64,
    /// The part of that time which is spent in user space.
    pub user: f64,
}
