//! The names in certificates, and the domains that they cover.

use crate::id::{Domain, is_dns_label, wildcard_of};

/// Returns true for a lower-case DNS name without a wildcard.
pub(crate) fn is_host_name(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(|label| is_dns_label(label, 63))
}

/// Returns true if a host matches both a certificate's name and a route's domain.
pub(crate) fn overlaps(name: &Domain, routed: &Domain) -> bool {
    name_covers(name, routed) || name_covers(routed, name)
}

/// Returns true if `name` is `domain`, or a wildcard for its first label (RFC 9525, section 6.3).
pub(crate) fn name_covers(name: &Domain, domain: &Domain) -> bool {
    let is_wildcard = name.as_str().starts_with("*.");
    name == domain || is_wildcard && wildcard_of(domain.as_str()).as_deref() == Some(name.as_str())
}
