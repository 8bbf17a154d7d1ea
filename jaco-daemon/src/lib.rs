//! JACO's daemon as a library: the drivers, services and API of one node.
//!
//! [`Daemon::start`] takes [`ports`] and a [`config`]. The crate depends on no adapter, builds no
//! runtime, takes no signal and never exits the process. It keeps its identity and a few small
//! records as files in the data directory.
//!
//! `examples/embed-daemon` runs it on the fakes of `jaco-testkit`, and `jacod` on the real
//! adapters.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `daemon` | startup, and the order of the shutdown |
//! | `storage`, `components` | the creation of the services from the ports |
//! | `control_plane` | the API, with one file for each area |
//! | `drive`, `supervisor` | the drivers, and the loop that runs and watches each one |
//! | `services` | work that spans several ports |
//! | `identity` | key files and their permissions |
//! | `removal`, `stalled` | cleaning up a removed node, and running with a full disk |

#[doc(hidden)]
pub mod address;
mod components;
pub mod config;
mod control_plane;
mod daemon;
mod drive;
#[doc(hidden)]
pub mod identity;
mod member;
pub mod ports;
mod relocation;
mod removal;
mod services;
mod signals;
mod stalled;
mod storage;
mod supervisor;

pub use daemon::Daemon;
#[doc(inline)]
pub use identity::Identity;
pub use supervisor::{StopReason, Supervisor};
