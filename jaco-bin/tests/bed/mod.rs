//! Tests on clusters with real daemons and Docker Engines.

mod cli;
mod cluster;
mod containers;
mod health;
mod ingress;
mod libraries;
mod network;
mod scenarios;
mod volumes;
