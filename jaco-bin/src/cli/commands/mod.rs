//! Command implementations, one module per command or command group.

pub(super) mod apply;
pub(super) mod audit;
pub(super) mod backup;
mod build;
pub(super) mod cert;
pub(super) mod cluster;
mod confirm;
pub(super) mod console;
pub(super) mod context;
pub(super) mod copy;
pub(super) mod deploy;
#[cfg(target_os = "linux")]
pub(super) mod dial_stdio;
pub(super) mod doctor;
pub(super) mod exec;
pub(super) mod explain;
pub(super) mod file;
pub(super) mod forward;
pub(super) mod get;
pub(super) mod history;
pub(super) mod image;
pub(super) mod init;
pub(super) mod logs;
pub(super) mod maintenance;
#[cfg(target_os = "linux")]
pub(super) mod migrate;
pub(super) mod net;
pub(super) mod network;
pub(super) mod node;
pub(super) mod notify;
#[cfg(target_os = "linux")]
pub(super) mod offline;
pub(super) mod plan;
pub(super) mod registry;
pub(super) mod revisions;
pub(super) mod rotate;
#[cfg(target_os = "linux")]
pub(super) mod self_upgrade;
pub(super) mod status;
pub(super) mod stop;
mod target;
pub(super) mod token;
pub(super) mod top;
pub(super) mod up;
pub(super) mod validate;
pub(super) mod volume;
mod volume_copies;
mod volume_store;
