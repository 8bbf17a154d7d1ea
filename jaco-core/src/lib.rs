//! Decides how containers run across a cluster, without IO, clocks or randomness.
//!
#![doc = include_str!("../README.md")]

pub mod access;
pub mod backoff;
pub mod cluster;
pub mod context;
pub mod deployments;
pub mod discovery;
pub mod embed;
pub mod forecast;
pub mod health;
pub mod images;
pub mod ingress;
pub mod json;
pub mod log;
pub mod members;
pub mod migration;
pub mod moving;
pub mod network;
pub mod node;
pub mod placement;
pub mod ports;
pub mod provision;
pub mod random;
pub mod release;
pub mod scheduler;
pub mod secret;
pub mod status;
pub mod trace;
pub mod typed_time;
pub mod use_cases;
pub mod volumes;

pub use jaco_manifest as manifest;
pub use jaco_manifest::values::{cidr, error, hash, id, notice, shell, text, time};
use jaco_manifest::values::{path_spellings, web_url};
