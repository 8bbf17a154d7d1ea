//! The names in certificates, and the domains that they cover.

use crate::id::{Domain, is_dns_label};

/// Returns true for a lower-case DNS name without a wildcard.
pub(super) fn is_host_name(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(|label| is_dns_label(label, 63))
}

/// Returns true if a host matches both a certificate's name and a route's domain.
pub(crate) fn overlaps(name: &Domain, routed: &Domain) -> bool {
    name_covers(name, routed) || name_covers(routed, name)
}

/// Returns true if `name` is `domain`, or a wildcard for its first label (RFC 9525, section 6.3).
pub(super) fn name_covers(name: &Domain, domain: &Domain) -> bool {
    let parent = || domain.as_str().split_once('.').map(|(_, parent)| parent);
    let wildcard = name.as_str().strip_prefix("*.");
    name == domain || wildcard.is_some_and(|base| Some(base) == parent())
}
