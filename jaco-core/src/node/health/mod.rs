//! The health of the node itself: its host, clock, engine and load, and the loops of its daemon.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `host`, `usage` | disks, limits and load |
//! | `clock` | clock skew |
//! | `engine_watch` | a slow or stopped engine |
//! | `supervision`, `intervals` | stuck loops, and how often drivers run |
//! | `backlog` | concurrent applies |

pub mod attempts;
pub mod backlog;
pub mod clock;
mod counters;
pub mod engine_watch;
pub mod host;
pub mod intervals;
pub mod supervision;
pub mod usage;

// The paths of version 0.1.0.
#[doc(no_inline)]
pub use super::containers::readiness::{
    ASSUMED_HEALTHY_AFTER, PROBE_INTERVAL, PROBES_IN_A_ROW, Probe, ProbeHistory, Probes,
    SETTLED_AFTER, SILENT_PORT_PROBE_INTERVAL, assess, needs_probe, probed_ports,
};
