//! JACO's two programs: the daemon (Linux) and the CLI (Linux, macOS and Windows). This crate
//! connects `jaco-daemon` and `jaco-cli` to the adapters and to the process.

pub mod cli;
#[cfg(target_os = "linux")]
pub mod daemon;
