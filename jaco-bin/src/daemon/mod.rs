//! The daemon: configuration, wiring, life cycle, and the drivers that connect core and ports.

mod address;
mod checks;
pub mod config;
mod control_plane;
mod drive;
mod exit;
mod hosts;
mod identity;
mod images;
pub(crate) mod installed;
pub mod lifecycle;
mod member;
mod pauses;
pub mod recover;
pub mod restore;
mod stalled;
mod unnamed_volumes;
mod volumes;
mod wiring;
