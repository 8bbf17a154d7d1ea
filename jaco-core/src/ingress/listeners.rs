//! File descriptor budgets for listeners, and back-off for listeners that fail to open.
//!
//! Invariants (tests below): the budgets together leave [`CONTROL_PLANE`] descriptors free; the
//! retry delay grows with each failure, up to [`MAX_RETRY_DELAY`].

use std::time::Duration;

use crate::backoff::Backoff;

/// Descriptors reserved for the raft log, Docker, the firewall and connections to other members.
pub const CONTROL_PLANE: usize = 512;
/// Maximum number of API connections, which is far more than operators need.
const API: usize = 1_024;
/// Listening sockets of one published port on one ingress worker: IPv4 and IPv6.
const SOCKETS_PER_PORT: usize = 2;
/// Maximum delay before retrying a listener that failed to open.
pub const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The maximum numbers of concurrent connections of a daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// The limit for connections to the API.
    pub api: usize,
    /// The limit for ingress client connections. Each may need a second one to a replica.
    pub visitors: usize,
    /// The limit for UDP flows, each of which has a socket.
    pub flows: usize,
}

impl ConnectionLimits {
    /// Derives the limits from the daemon's open file limit.
    pub fn of(descriptors: usize) -> Self {
        let free = descriptors.saturating_sub(CONTROL_PLANE);
        let api = (free / 8).min(API);
        let eighth = (free - api) / 8;
        Self {
            api: api.max(1),
            visitors: (3 * eighth).max(1),
            flows: (2 * eighth).max(1),
        }
    }

    /// Returns the share of each of `workers` ingress workers.
    pub fn per_worker(self, workers: usize) -> Self {
        Self {
            visitors: (self.visitors / workers).max(1),
            flows: (self.flows / workers).max(1),
            ..self
        }
    }

    /// Returns the maximum number of published ports for a worker with this share. A quarter of its
    /// descriptors is reserved for connections.
    pub fn max_ports(self) -> usize {
        self.ingress_descriptors() / 4 * 3 / SOCKETS_PER_PORT
    }

    /// Returns the share of a worker after subtracting the listening sockets of published ports.
    pub fn with_ports(self, ports: usize) -> Self {
        let sockets = ports.min(self.max_ports()) * SOCKETS_PER_PORT;
        // Subtract in the same proportions that `of` uses.
        let eighth = sockets.div_ceil(8);
        Self {
            visitors: self.visitors.saturating_sub(3 * eighth).max(1),
            flows: self.flows.saturating_sub(2 * eighth).max(1),
            ..self
        }
    }

    fn ingress_descriptors(self) -> usize {
        self.visitors.saturating_mul(2).saturating_add(self.flows)
    }
}

/// Returns the retry delay for a listener after `failures` consecutive failures: 1 s, 2 s, 4 s, …
pub fn retry_after(failures: u32) -> Duration {
    Backoff::new(Duration::from_secs(1), MAX_RETRY_DELAY).delay(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_plane_keeps_reserved_descriptors() {
        for descriptors in [1_024, 4_096, 20_000, 1 << 20, usize::MAX] {
            let room = ConnectionLimits::of(descriptors);
            let taken = room.api + 2 * room.visitors + room.flows;
            assert!(taken <= descriptors - CONTROL_PLANE, "{room:?}");
            assert!(taken >= (descriptors - CONTROL_PLANE) / 10 * 9, "{room:?}");
        }
        assert!(ConnectionLimits::of(0).visitors > 0);
    }

    #[test]
    fn listening_sockets_count_toward_open_file_limit() {
        for (descriptors, workers) in [(1_024, 2), (20_000, 4), (1 << 20, 64)] {
            let share = ConnectionLimits::of(descriptors).per_worker(workers);
            for ports in [0, 1, 100, 5_000, 60_000] {
                let sockets = ports.min(share.max_ports()) * SOCKETS_PER_PORT;
                let each = share.with_ports(ports).ingress_descriptors() + sockets;
                assert!(share.api + workers * each <= descriptors - CONTROL_PLANE);
            }
        }
        assert!(ConnectionLimits::of(1 << 20).per_worker(64).max_ports() >= 5_000);
    }

    #[test]
    fn failed_listener_backs_off() {
        let waits: Vec<u64> = (1..9).map(|it| retry_after(it).as_secs()).collect();
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(retry_after(u32::MAX), MAX_RETRY_DELAY);
    }
}
