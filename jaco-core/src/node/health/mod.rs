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
pub mod old_writers;
pub mod supervision;
pub mod usage;
