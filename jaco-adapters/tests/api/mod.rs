//! Integration tests of the module `jaco_adapters::api`.

mod exposed;
mod node;
mod rights;
pub mod support;
