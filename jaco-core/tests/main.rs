//! The integration tests of the core, with one module per behaviour.
// Tests can unwrap, since a panic reports its location.
#![allow(clippy::disallowed_methods, clippy::unwrap_used, unreachable_pub)]

mod access;
mod certs;
mod cluster;
mod contexts;
mod dns_records;
mod embed;
mod embed_props;
mod error_pages;
mod images;
mod losses;
mod manifest;
mod migration;
mod node;
mod notify_props;
mod previews;
mod provision;
mod release;
mod scheduler;
mod support;
mod use_cases;
mod view;
mod volumes;
