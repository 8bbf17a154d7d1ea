//! JACO's two programs: the daemon (Linux) and the CLI (Linux, macOS and Windows).
#![cfg_attr(not(target_os = "linux"), allow(dead_code, unused_imports))]

pub mod cli;
#[cfg(target_os = "linux")]
pub mod daemon;
#[cfg(target_os = "linux")]
mod failed_upgrade;
#[cfg_attr(unix, path = "platform/unix.rs")]
#[cfg_attr(windows, path = "platform/windows.rs")]
mod platform;
mod secret_file;
