//! Routes, published ports and certificates.

mod certs;
mod clients;
pub(super) mod ports;
pub(super) mod route_rules;
mod staging;
mod traefik;
