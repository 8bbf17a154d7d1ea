//! Decides the effect of the commands about routes, certificates and DNS zones.

pub(crate) mod certs;
pub(crate) mod dns_zones;
pub(crate) mod page_checks;
