//! Runs `jaco-daemon` as a process with the real adapters, and repairs the data of a stopped one.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `lifecycle`, `exit` | logging, signals and restarts |
//! | `wiring` | the adapter for each port, and the API's sockets |
//! | `recover`, `restore` | work on the data of a stopped daemon |

pub mod allocator;
mod exit;
pub(crate) mod installed;
pub mod lifecycle;
pub mod recover;
pub mod restore;
mod wiring;

pub use jaco_daemon::config;
pub use wiring::{environment, extended_ports, ports};
