//! The ports of a simulated daemon: the fakes, with delays and faults.

pub(crate) mod access;
mod application;
mod disk;
mod dns_provider;
mod engine;
mod entries;
mod floating;
mod frontends;
mod guard;
pub(crate) mod init;
mod log;
mod member;
mod volumes;
