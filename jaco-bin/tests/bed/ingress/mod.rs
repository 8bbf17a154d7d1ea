//! Routes, published ports and certificates.

mod certs;
mod clients;
mod ports;
mod route_rules;
mod staging;
mod traefik;
