//! Access to the host's clock, randomness, hostname and limits.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
pub mod manager;
#[cfg(target_os = "linux")]
pub(crate) mod mount_table;
#[cfg(target_os = "linux")]
pub(crate) mod neighbours;
#[cfg(target_os = "linux")]
mod sockets;
#[cfg(target_os = "linux")]
pub(crate) mod turns;
#[cfg(target_os = "linux")]
mod usage;

pub use jaco_client::system::{SystemClock, SystemIds};
#[cfg(target_os = "linux")]
pub use {linux::*, sockets::listening_ports, usage::HostUsage};

/// Returns the system hostname, or `localhost` if it is unavailable.
pub fn hostname() -> String {
    let name = hostname::get()
        .ok()
        .and_then(|name| name.into_string().ok());
    name.unwrap_or_else(|| "localhost".to_owned())
}
