//! Integration tests of the module `jaco_adapters::api`.

mod exposed;
mod node;
mod proxies;
mod rights;
pub mod support;
