//! Validation of issued certificate chains.

use crate::id::Domain;
use crate::time::Timestamp;

pub use crate::cluster::certs::Leaf;

/// Checks that a leaf certificate can be served for `domain`.
///
/// # Errors
///
/// Returns the reason as a message for the operator.
pub fn check(leaf: &Leaf, domain: &Domain, now: Timestamp) -> Result<(), String> {
    if !leaf.names.iter().any(|name| name == domain.as_str()) {
        let names = leaf.names.join(", ");
        return Err(format!("the certificate is for {names}, not for {domain}"));
    }
    if leaf.not_after <= now {
        return Err(format!("the certificate expired at {}", leaf.not_after));
    }
    if leaf.not_after <= leaf.not_before {
        return Err("the certificate has an empty validity period".to_owned());
    }
    Ok(())
}
