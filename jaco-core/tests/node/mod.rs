//! Integration tests of the module `jaco_core::node`.

mod containers;
mod health;
pub mod ingress;
mod network;
