//! Integration tests of the module `jaco_core::ingress`.

mod ingress_props;
mod outgoing;
mod ports_props;
mod route_protection;
pub mod route_rules_props;
