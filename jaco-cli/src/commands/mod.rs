//! Command implementations, one module per command or command group.

pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod audit;
pub(crate) mod backup;
mod build;
pub(crate) mod cert;
pub(crate) mod cluster;
mod confirm;
pub(crate) mod console;
pub(crate) mod context;
pub(crate) mod copy;
pub(crate) mod deploy;
#[cfg(target_os = "linux")]
pub(crate) mod dial_stdio;
pub(crate) mod doctor;
pub(crate) mod env;
pub(crate) mod exec;
pub(crate) mod explain;
pub(crate) mod file;
mod follow;
pub(crate) mod forward;
pub(crate) mod get;
pub(crate) mod history;
mod hook_output;
pub(crate) mod image;
pub(crate) mod init;
mod inputs;
pub(crate) mod logs;
pub(crate) mod maintenance;
pub(crate) mod mcp;
#[cfg(target_os = "linux")]
pub(crate) mod migrate;
pub(crate) mod moving;
pub(crate) mod net;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod notify;
#[cfg(target_os = "linux")]
pub(crate) mod offline;
pub(crate) mod plan;
mod plan_markdown;
pub(crate) mod preview;
mod push;
mod push_progress;
pub(crate) mod registry;
mod rehearsal;
pub(crate) mod restore;
pub(crate) mod revisions;
pub(crate) mod rollback;
pub(crate) mod rollout;
pub(crate) mod rotate;
#[cfg(target_os = "linux")]
pub(crate) mod self_upgrade;
pub(crate) mod source;
pub(crate) mod status;
pub(crate) mod stop;
mod target;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod up;
pub(crate) mod validate;
mod value_commands;
pub(crate) mod volume;
mod volume_copies;
mod volume_store;
mod waiting;
