//! The DNS-01 challenge (RFC 8555, section 8.4): which domains use it, and when the CA may check.

use std::path::Path;
use std::time::Duration;

use serde::Deserialize;

use crate::cluster::cert_names::is_host_name;
use crate::cluster::certs::{Certificate, Order};
use crate::cluster::dns_zones::ManagedZone;
use crate::cluster::queries::dns_zones::awaits_records;
use crate::cluster::state::ClusterState;
use crate::id::Domain;
use crate::secret::Secret;
use crate::time::Timestamp;

/// The TTL of challenge records, in seconds. Several providers accept no less.
pub const RECORD_TTL: u32 = 60;
/// The default for [`ChallengeZone::wait`].
pub const DEFAULT_WAIT: Duration = Duration::from_secs(60);
/// The limit for [`ChallengeZone::wait`], which leaves the CA time before the order times out.
const MAX_WAIT: Duration = Duration::from_secs(30 * 60);

/// Maximum time after [`ChallengeZone::wait`] for which an order waits for the zone's name servers.
/// With split DNS, those that a node can see never get the record.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// A DNS zone in which the leader can create challenge records.
#[derive(Clone, Debug)]
pub struct ChallengeZone {
    /// The name of the zone, without a final dot.
    pub name: Domain,
    /// If false, only wildcards use DNS-01.
    pub all_domains: bool,
    /// The time that a new record needs to reach all name servers of the zone.
    pub wait: Duration,
    pub provider: DnsProviderSettings,
}

/// The service that holds a zone, with its credentials.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum DnsProviderSettings {
    /// A name server that accepts dynamic updates.
    Rfc2136 {
        /// The primary server as `host:port`.
        server: String,
        key_name: String,
        /// The TSIG key in base64.
        key_secret: Secret,
        #[serde(default)]
        algorithm: TsigHash,
    },
    /// A program and its first arguments.
    Command(Vec<String>),
    Cloudflare {
        token: Secret,
    },
    Hetzner {
        token: Secret,
    },
    Route53 {
        hosted_zone_id: String,
        access_key_id: String,
        secret_access_key: Secret,
    },
}

/// The algorithm of a TSIG key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TsigHash {
    #[default]
    HmacSha256,
    HmacSha384,
    HmacSha512,
}

impl ChallengeZone {
    /// Returns a message for the first invalid setting, if there is one.
    pub fn violation(&self) -> Option<&'static str> {
        if !is_host_name(self.name.as_str()) {
            Some("zone must be a domain such as example.com")
        } else if self.wait > MAX_WAIT {
            Some("wait must be at most 30m")
        } else {
            self.provider.violation()
        }
    }

    fn contains(&self, domain: &Domain) -> bool {
        let below = domain.as_str().strip_suffix(self.name.as_str());
        below.is_some_and(|below| below.is_empty() || below.ends_with('.'))
    }
}

impl DnsProviderSettings {
    fn violation(&self) -> Option<&'static str> {
        let is_word = |text: &str, others: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || others.contains(c);
            !text.is_empty() && text.chars().all(is_allowed)
        };
        let require = |is_valid: bool, message| (!is_valid).then_some(message);
        match self {
            Self::Rfc2136 {
                server,
                key_name,
                key_secret,
                ..
            } => {
                let port = server.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
                let is_base64 = is_word(key_secret, "+/=") && key_secret.len().is_multiple_of(4);
                require(matches!(port, Some(Ok(_))), "server must be host:port")
                    .or(require(
                        is_word(key_name, ".-_"),
                        "key_name must be a DNS name",
                    ))
                    .or(require(is_base64, "key_secret must be base64"))
            }
            Self::Command(words) => require(
                words.first().is_some_and(|it| Path::new(it).has_root()),
                "command must start with the absolute path of a program",
            ),
            Self::Cloudflare { token } | Self::Hetzner { token } => {
                require(is_word(token, ".-_"), "token must be an API token")
            }
            Self::Route53 {
                hosted_zone_id,
                access_key_id,
                secret_access_key,
            } => require(
                is_word(hosted_zone_id, "")
                    && is_word(access_key_id, "")
                    && !secret_access_key.is_empty(),
                "hosted_zone_id, access_key_id and secret_access_key must be the values from AWS",
            ),
        }
    }
}

/// Returns the zone in which `domain` is validated, or `None` if it does not use DNS-01. Of nested
/// zones, the innermost applies.
pub fn zone_for<'a>(zones: &'a [ChallengeZone], domain: &Domain) -> Option<&'a ChallengeZone> {
    let containing = zones.iter().filter(|zone| zone.contains(domain));
    let innermost = containing.max_by_key(|zone| zone.name.as_str().len());
    innermost.filter(|zone| zone.all_domains || is_wildcard(domain))
}

/// Returns the zone whose provider can create the record `name` for `domain`. After a CNAME, that
/// may be another zone than the domain's. A program gets every name.
pub fn zone_of_record<'a>(
    zones: &'a [ChallengeZone],
    domain: &Domain,
    name: &str,
) -> Option<&'a ChallengeZone> {
    let (own, name) = (zone_for(zones, domain)?, Domain::new(name));
    let containing = zones.iter().filter(|zone| zone.contains(&name));
    let is_program = matches!(own.provider, DnsProviderSettings::Command(_));

    let innermost = containing.max_by_key(|zone| zone.name.as_str().len());
    innermost.or(is_program.then_some(own))
}

/// Returns a name that has no record of its own, and so shows what a wildcard next to the
/// challenge's record points to.
pub fn unused_name(domain: &Domain) -> String {
    format!("_jaco{}", record_name(domain))
}

/// Returns the name at which to create the record of a challenge. `alias` is the target of a CNAME
/// at [`record_name`], and `wildcard` that of one at [`unused_name`]. A new record overrides a
/// wildcard, so that one is not followed.
pub fn delegated_name(domain: &Domain, alias: Option<String>, wildcard: Option<&str>) -> String {
    let is_name = |name: &str| is_host_name(&name.replace('_', "a"));
    let delegated = alias.filter(|alias| wildcard != Some(alias) && is_name(alias));
    delegated.unwrap_or_else(|| record_name(domain))
}

/// Returns true if an order keeps waiting while a name server lacks its record.
pub fn awaits_propagation(zone: &ChallengeZone, order: &Order, now: Timestamp) -> bool {
    now < order.at + zone.wait + PROPAGATION_TIMEOUT
}

/// Returns the name of the TXT record for `domain`. A wildcard shares it with its parent.
pub fn record_name(domain: &Domain) -> String {
    let domain = domain.as_str();
    format!(
        "_acme-challenge.{}",
        domain.strip_prefix("*.").unwrap_or(domain)
    )
}

/// Returns the next time after `now` at which a record that an order needs has propagated.
pub fn wake(state: &ClusterState, zones: &[ChallengeZone], now: Timestamp) -> Option<Timestamp> {
    let times = state
        .certs
        .values()
        .filter_map(|it| propagated_at(zones, it));
    let addresses = ManagedZone::all(state).into_iter().flat_map(|zone| {
        let wait = wait_of(zones, &zone.name);
        zone.status
            .names
            .into_values()
            .map(move |name| name.changed_at + wait)
    });

    times.chain(addresses).filter(|at| *at > now).min()
}

/// Returns true if HTTP-01 must wait for the address records that the cluster creates.
pub(super) fn awaits_addresses(
    state: &ClusterState,
    zones: &[ChallengeZone],
    domain: &Domain,
    now: Timestamp,
) -> bool {
    zone_for(zones, domain).is_none()
        && awaits_records(
            state,
            &ManagedZone::all(state),
            domain,
            |zone| wait_of(zones, zone),
            now,
        )
}

fn wait_of(zones: &[ChallengeZone], name: &Domain) -> Duration {
    zones
        .iter()
        .find(|zone| zone.name == *name)
        .map_or(DEFAULT_WAIT, |zone| zone.wait)
}

/// Returns the time from which the CA may check the record of a pending DNS-01 order.
pub(super) fn propagated_at(
    zones: &[ChallengeZone],
    certificate: &Certificate,
) -> Option<Timestamp> {
    let order = pending_order(certificate)?;
    Some(order.at + zone_for(zones, &certificate.domain)?.wait)
}

/// Returns the certificate's order if it has a record in the DNS.
pub(super) fn pending_order(certificate: &Certificate) -> Option<&Order> {
    let order = certificate.order.as_ref();
    order.filter(|order| order.dns_challenge().is_some())
}

/// Returns the reason why no challenge can validate `domain`, if that is the case.
pub(super) fn obstacle(zones: &[ChallengeZone], domain: &Domain) -> Option<String> {
    (is_wildcard(domain) && zone_for(zones, domain).is_none()).then(|| {
        format!(
            "{domain} needs the DNS-01 challenge; add its zone to acme_dns in jacod.yaml on every \
             node, or run `jaco cert import`"
        )
    })
}

fn is_wildcard(domain: &Domain) -> bool {
    domain.as_str().starts_with("*.")
}
