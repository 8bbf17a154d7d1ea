//! The reports about routes, certificates and DNS zones that users see.

pub mod cert;
pub mod dns_records;
pub(crate) mod domain_reach;
pub mod exposure;
pub(crate) mod failing_routes;
pub mod route;
mod route_rules;
pub mod slow_paths;
