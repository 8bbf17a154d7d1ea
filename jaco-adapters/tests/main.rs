//! The integration tests of the adapters, with one module for each.
// A panic is an adequate test failure.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod acme_contract;
mod api_rights;
mod backup_store;
mod cert_import;
mod dns;
mod docker;
mod docker_containers;
mod docker_contract;
mod engine_settings;
mod host_network;
mod host_usage;
mod ingress;
mod log_archive;
mod mail;
mod member_tls;
mod otlp;
mod raft_frames;
mod raft_inquiries;
mod raft_store;
mod release;
mod rights;
mod store;
mod web_probe;
mod webhook;
