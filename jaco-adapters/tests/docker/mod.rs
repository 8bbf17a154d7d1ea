//! Integration tests of the module `jaco_adapters::docker`.

mod containers;
mod contract;
pub mod support;
