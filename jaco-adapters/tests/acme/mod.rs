//! Integration tests of the module `jaco_adapters::acme`.

mod cert_import;
mod contract;
