//! The integration tests of the adapters, with one module for each.
// A panic is an adequate test failure.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod acme;
mod api;
mod backup_store;
mod dns;
mod docker;
mod engine_settings;
mod host_network;
mod host_usage;
mod ingress;
mod log_archive;
mod mail;
mod raft;
mod release;
mod repositories;
mod store;
mod transport;
mod web_probe;
mod webhook;
