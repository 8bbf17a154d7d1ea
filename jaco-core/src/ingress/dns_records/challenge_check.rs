//! Keeps the record of a DNS-01 challenge from taking its own domain out of DNS.
//!
//! A wildcard answers only for names that do not exist (RFC 4592, section 2.2.2). If the address of
//! `shop.example.com` comes from `*.example.com`, a record at `_acme-challenge.shop.example.com`
//! makes `shop.example.com` exist, and leaves it without an address.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::record_set::RecordSet;
use crate::cluster::ClusterState;
use crate::id::Domain;
use crate::ingress::certs::dns::{ChallengeZone, DnsProviderSettings, zone_for};
use crate::time::Timestamp;

/// A label that no zone has, so that only a wildcard can answer for it.
const UNUSED_LABEL: &str = "_jaco-unused";

/// The lookups that precede an order with DNS-01.
#[derive(Debug)]
pub struct ChallengeCheck<'a> {
    /// The zone whose provider can list [`Self::own_names`].
    pub zone: &'a Domain,
    domain: &'a Domain,
    /// The name above the challenge's record.
    name: &'a str,
    parent: &'a str,
}

impl<'a> ChallengeCheck<'a> {
    /// Returns `None` if the order can be placed without a check.
    pub fn new(
        state: &ClusterState,
        zones: &'a [ChallengeZone],
        domain: &'a Domain,
        now: Timestamp,
    ) -> Option<Self> {
        let zone = zone_for(zones, domain)?;
        let name = domain.as_str().trim_start_matches("*.");
        let (_, parent) = name.split_once('.')?;

        // Cloudflare's standard name servers apply a wildcard to a name without records.
        let is_safe = name == zone.name.as_str()
            || matches!(zone.provider, DnsProviderSettings::Cloudflare { .. });

        (!is_safe && !is_about_to_expire(state, domain, now)).then_some(Self {
            zone: &zone.name,
            domain,
            name,
            parent,
        })
    }

    /// Returns two names to resolve: one below the domain, and one next to it.
    pub fn unused_names(&self) -> [String; 2] {
        [self.name, self.parent].map(|name| format!("{UNUSED_LABEL}.{name}"))
    }

    /// Returns the names to list, if one wildcard may have answered for both unused names.
    pub fn own_names(&self, [below, next]: &[BTreeSet<IpAddr>; 2]) -> Option<BTreeSet<String>> {
        (!below.is_empty() && below == next).then(|| self.names().into())
    }

    /// Returns the reason why the order must wait. `found` is `None` if the listing has failed.
    pub fn obstacle(&self, found: Option<&[RecordSet]>) -> Option<String> {
        let domain = self.domain;
        let exists = match found {
            Some(found) => found
                .iter()
                .any(|set| !set.values.is_empty() && self.names().contains(&set.name)),
            // A wildcard route usually has a record of its own, which explains the answer.
            None => domain.as_str() != self.name,
        };

        (!exists).then(|| {
            format!(
                "{domain} gets its address from a wildcard above it, which the challenge's record \
                 would hide; give it an A, AAAA or CNAME record of its own"
            )
        })
    }

    fn names(&self) -> [String; 2] {
        [self.name.to_owned(), format!("*.{}", self.name)]
    }
}

/// Returns true in the last tenth of a certificate's life. Minutes without an address then do less
/// harm than its expiry.
fn is_about_to_expire(state: &ClusterState, domain: &Domain, now: Timestamp) -> bool {
    state
        .certs
        .get(domain)
        .and_then(|certificate| certificate.served.as_ref().or(certificate.expired.as_ref()))
        .is_some_and(|issued| {
            issued.not_after.since(now) < issued.not_after.since(issued.not_before) / 10
        })
}
