//! CPU and memory usage counters.

use std::time::Duration;

use crate::manifest::spec::Resources;

/// A reading of the usage counters of a host or container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counters {
    /// Cumulative CPU time across all cores, in microseconds.
    pub cpu_micros: u64,
    /// Memory in use that is not immediately reclaimable, in bytes.
    pub memory_bytes: u64,
}

impl Counters {
    /// Returns the usage since the reading `earlier`. Returns `None` if no time has passed, or if
    /// the CPU counter decreased because the container was replaced.
    pub fn since(&self, earlier: &Self, passed: Duration) -> Option<Resources> {
        let spent = self.cpu_micros.checked_sub(earlier.cpu_micros)?;
        let millis = (u128::from(spent) * 1000).checked_div(passed.as_micros())?;
        Some(Resources {
            cpu_millis: u64::try_from(millis).unwrap_or(u64::MAX),
            memory_bytes: self.memory_bytes,
        })
    }
}
