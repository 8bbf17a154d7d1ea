//! Derives from the state what one node should run, route and filter, and how to get there.
//!
//! Modules that change the host provide `desired(state, node)` and `diff(desired, observed)`. Both
//! are pure, and an empty diff means that the host is up to date.

pub mod containers;
pub mod health;
pub mod ingress;
pub mod network;

// Former paths, which programs may still use.
pub use crate::cidr as blocks;
pub use containers::{
    blobs as contents, container_user, early_check, gates, labels, log_archive, paused_checks,
    pulls, replacement, report, stop_timing, unnamed_volumes, workloads,
};
pub use health::{backlog, clock, engine_watch, host, intervals, supervision, usage};
pub use ingress::{balance, handshakes, listeners, protocol, trust};
pub use network::dns::{self, forward, resolv_conf};
pub use network::{advertise, bridges, checks, firewall, forwarding, mesh, round_trip};
