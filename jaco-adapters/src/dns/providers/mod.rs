//! Changes the TXT records of DNS-01 challenges, and the address records of managed zones. See
//! `docs/concepts/certificates.md` and `docs/guides/dns-records.md`.

mod cloudflare;
mod failure;
mod hetzner;
mod hook;
mod rest;
mod rfc2136;
mod route53;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use jaco_core::ingress::certs::dns::{ChallengeZone, DnsProviderSettings};
use jaco_core::ports::{DnsProvider, DnsProviderError};

/// Creates the client for a zone's provider.
///
/// # Errors
///
/// Fails if a TSIG key or its name is malformed.
pub fn provider(zone: &ChallengeZone) -> Result<Arc<dyn DnsProvider>, DnsProviderError> {
    let name = zone.name.to_string();
    Ok(match zone.provider.clone() {
        DnsProviderSettings::Rfc2136 {
            server,
            key_name,
            key_secret,
            algorithm,
        } => {
            let key = rfc2136::TsigKey::new(&key_name, &key_secret, algorithm)?;
            Arc::new(rfc2136::DynamicUpdates {
                server,
                zone: name,
                key,
            })
        }
        DnsProviderSettings::Command(words) => Arc::new(hook::DnsHook(words)),
        DnsProviderSettings::Cloudflare { token } => Arc::new(cloudflare::Cloudflare {
            api: rest::JsonApi::new(cloudflare::API, token),
            zone: name,
        }),
        DnsProviderSettings::Hetzner { token } => Arc::new(hetzner::Hetzner {
            api: rest::JsonApi::new(hetzner::API, token),
            zone: name,
        }),
        DnsProviderSettings::Route53 {
            hosted_zone_id,
            access_key_id,
            secret_access_key,
        } => Arc::new(route53::Route53 {
            api: route53::API.to_owned(),
            hosted_zone_id,
            access_key_id,
            secret_access_key,
        }),
    })
}
