//! Integration tests of the module `jaco_adapters::transport`.

mod member_tls;
mod otlp;
