//! Changes the TXT records of DNS-01 challenges, and the address records of managed zones. See
//! `docs/concepts/certificates.md` and `docs/guides/dns-records.md`.

mod cloudflare;
mod failure;
mod hetzner;
mod hook;
#[cfg(test)]
mod limit_tests;
mod pacing;
mod rest;
mod rfc2136;
mod route53;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::hash::sha256_hex;
use jaco_core::ingress::certs::dns::{ChallengeZone, DnsProviderSettings};
use jaco_core::ports::{DnsProvider, DnsProviderError};
use pacing::RequestLimit;
use rest::{ApiAccount, JsonApi};

/// The accounts at providers, by the hash of their credentials. Their zones share a rate limit.
#[derive(Default)]
pub struct ProviderAccounts(BTreeMap<String, Arc<ApiAccount>>);

impl ProviderAccounts {
    fn get(&mut self, credential: &str, limit: RequestLimit) -> Arc<ApiAccount> {
        let account = self.0.entry(sha256_hex(credential.as_bytes()));

        Arc::clone(account.or_insert_with(|| ApiAccount::new(limit)))
    }
}

/// Creates the client for a zone's provider.
///
/// # Errors
///
/// Fails if a TSIG key or its name is malformed.
pub fn provider(
    zone: &ChallengeZone,
    accounts: &mut ProviderAccounts,
) -> Result<Arc<dyn DnsProvider>, DnsProviderError> {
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
            api: JsonApi {
                url: cloudflare::API.to_owned(),
                account: accounts.get(&token, cloudflare::LIMIT),
                token,
            },
            zone: name,
        }),
        DnsProviderSettings::Hetzner { token } => Arc::new(hetzner::Hetzner {
            api: JsonApi {
                url: hetzner::API.to_owned(),
                account: accounts.get(&token, hetzner::LIMIT),
                token,
            },
            zone: name,
        }),
        DnsProviderSettings::Route53 {
            hosted_zone_id,
            access_key_id,
            secret_access_key,
        } => Arc::new(route53::Route53 {
            api: route53::API.to_owned(),
            account: accounts.get(&access_key_id, route53::LIMIT),
            hosted_zone_id,
            access_key_id,
            secret_access_key,
        }),
    })
}
