//! The gRPC API: the daemon's server and the CLI's client.

#[macro_use]
mod stubs;

mod archive;
mod calls;
pub mod client;
mod convert;
pub mod exec;
#[cfg(target_os = "linux")]
pub mod node;
#[cfg(target_os = "linux")]
pub mod server;
#[cfg(target_os = "linux")]
pub mod volumes;

pub use client::Client;
