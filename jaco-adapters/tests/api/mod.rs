//! Integration tests of the module `jaco_adapters::api`.

mod rights;
pub mod support;
