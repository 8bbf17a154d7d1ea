//! How many file descriptors the listeners may use, and when one that could not open is retried
//! (spec 08, TCP and UDP ports; spec 10, Bounds).
//!
//! Invariants (tests below): all together leave [`CONTROL_PLANE`] descriptors; a listener that
//! cannot open waits longer each time, up to [`MAX_RETRY_DELAY`].

use std::time::Duration;

use crate::backoff::Backoff;

/// Descriptors that neither visitors nor callers of the API take: the log, the engine, the packet
/// filter and the other members need them.
pub const CONTROL_PLANE: usize = 512;
/// More callers than this are no operators.
const API: usize = 1_024;
/// Listening sockets of one published port on one ingress worker: IPv4 and IPv6.
const SOCKETS_PER_PORT: usize = 2;
/// The longest that a listener waits before it tries again.
pub const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// How many of each a daemon has at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// Connections to the API.
    pub api: usize,
    /// Connections of visitors. Each may need another one to a replica.
    pub visitors: usize,
    /// Flows of UDP; each has a socket.
    pub flows: usize,
}

impl ConnectionLimits {
    /// What so many descriptors have room for.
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

    /// The share of one of several ingress workers.
    pub fn per_worker(self, workers: usize) -> Self {
        Self {
            visitors: (self.visitors / workers).max(1),
            flows: (self.flows / workers).max(1),
            ..self
        }
    }

    /// Returns how many published ports a worker with this share opens. A quarter of its
    /// descriptors stays for connections.
    pub fn max_ports(self) -> usize {
        self.ingress_descriptors() / 4 * 3 / SOCKETS_PER_PORT
    }

    /// Returns the share of a worker after subtracting the listening sockets of published ports.
    pub fn with_ports(self, ports: usize) -> Self {
        let sockets = ports.min(self.max_ports()) * SOCKETS_PER_PORT;
        // The same proportions as in `of`.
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

/// How long a listener that failed to open so many times in a row waits: 1 s, 2 s, 4 s, …
pub fn retry_after(failures: u32) -> Duration {
    Backoff::new(Duration::from_secs(1), MAX_RETRY_DELAY).delay(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_comes_the_control_plane_has_its_descriptors() {
        for descriptors in [1_024, 4_096, 20_000, 1 << 20, usize::MAX] {
            let room = ConnectionLimits::of(descriptors);
            let taken = room.api + 2 * room.visitors + room.flows;
            assert!(taken <= descriptors - CONTROL_PLANE, "{room:?}");
            assert!(taken >= (descriptors - CONTROL_PLANE) / 10 * 9, "{room:?}");
        }
        assert!(ConnectionLimits::of(0).visitors > 0);
    }

    #[test]
    fn listening_sockets_count_against_the_open_file_limit() {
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
    fn a_listener_that_cannot_open_backs_off() {
        let waits: Vec<u64> = (1..9).map(|it| retry_after(it).as_secs()).collect();
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(retry_after(u32::MAX), MAX_RETRY_DELAY);
    }
}
