//! The daemon: configuration, wiring, lifecycle and the drivers that connect `jaco_core` to its
//! ports.

mod address;
pub mod allocator;
mod checks;
pub mod config;
mod control_plane;
mod drive;
mod exit;
mod identity;
pub(crate) mod installed;
pub mod lifecycle;
mod member;
pub mod recover;
pub mod restore;
mod services;
mod signals;
mod stalled;
mod supervisor;
mod wiring;
