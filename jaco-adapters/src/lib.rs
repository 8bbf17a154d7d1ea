//! JACO's adapters: one module per technology, behind the ports of `jaco-core`.
//!
//! No adapter depends on another. They share three modules, which depend on no adapter:
//! [`transport`] (TLS, HTTP, generated messages), [`system`] (clock, kernel) and `command`.
//!
//! Nodes run on Linux. On other systems, only the adapters that the CLI needs are built.
#![cfg_attr(not(target_os = "linux"), allow(dead_code, unused_imports))]

#[cfg(target_os = "linux")]
pub mod acme;
pub mod api;
#[cfg(target_os = "linux")]
pub mod backup;
#[cfg(target_os = "linux")]
pub mod blobs;
#[cfg(target_os = "linux")]
mod command;
#[cfg(target_os = "linux")]
pub mod dns;
#[cfg(target_os = "linux")]
pub mod docker;
#[cfg(target_os = "linux")]
pub mod floating;
#[cfg(target_os = "linux")]
pub mod git;
#[cfg(target_os = "linux")]
pub mod ingress;
#[cfg(target_os = "linux")]
pub mod journal;
#[cfg(target_os = "linux")]
pub mod log_archive;
#[cfg(target_os = "linux")]
pub mod mail;
#[cfg(target_os = "linux")]
pub mod metrics;
#[cfg(target_os = "linux")]
pub mod netlink;
#[cfg(target_os = "linux")]
pub mod nftables;
#[cfg(target_os = "linux")]
pub mod probe;
#[cfg(target_os = "linux")]
pub mod raft;
pub mod release;
pub mod seal;
pub mod system;
pub mod transport;
#[cfg(target_os = "linux")]
pub mod webhook;
#[cfg(target_os = "linux")]
pub mod wireguard;
