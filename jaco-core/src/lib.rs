//! Decides how containers run across a cluster, without IO, clocks or randomness.
//!
#![doc = include_str!("../README.md")]

pub mod access;
pub mod backoff;
pub mod certs;
pub mod cidr;
pub mod cluster;
pub mod context;
pub mod dns_records;
pub mod embed;
mod engine;
pub mod error;
#[doc(hidden)]
pub mod hash;
pub mod id;
pub mod images;
pub mod json;
pub mod log;
pub mod losses;
pub mod manifest;
pub mod migration;
pub mod moving;
pub mod node;
pub mod notice;
pub mod notify;
mod path_spellings;
pub mod ports;
#[doc(hidden)]
pub mod previews;
pub mod provision;
pub mod random;
pub mod release;
pub mod scheduler;
#[doc(hidden)]
pub mod secret;
mod serde_text;
pub mod shell;
#[doc(hidden)]
pub mod sources;
pub mod text;
pub mod time;
pub mod trace;
pub mod typed_time;
pub mod use_cases;
pub mod view;
pub mod volumes;
mod web_url;
