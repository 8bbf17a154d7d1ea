//! The zones whose address records the cluster manages, and where its domains point.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{Domain, NodeName};
use crate::time::Timestamp;

/// A zone of `jaco dns manage`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ManagedZone {
    pub(crate) name: Domain,
    /// The log index of an admin's last change. A report about an earlier one is rejected.
    pub(crate) revision: u64,
    pub(crate) addresses: ZoneAddresses,
    /// True after a restore, since the original cluster may still run.
    pub(crate) is_paused: bool,
    pub(crate) choices: BTreeMap<Domain, NameChoice>,
    /// The port that the clients of an adopted name use.
    pub(crate) ports: BTreeMap<Domain, u16>,
    pub(crate) status: ZoneStatus,
}

/// The addresses that the records of a zone get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ZoneAddresses {
    /// Those of the nodes on the Internet.
    #[default]
    Public,
    /// Those at which the nodes reach each other.
    Private,
    /// The floating addresses of the cluster.
    Floating,
}

/// An admin's decision about one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NameChoice {
    /// Its records may be replaced once, regardless of their owner.
    Adopting,
    /// It is managed even without a route.
    Adopted,
    Released,
}

/// The leader's last findings about a zone.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ZoneStatus {
    /// False from an admin's change until the end of the next attempt.
    pub(crate) is_checked: bool,
    /// True once the provider has listed the zone.
    pub(crate) was_read: bool,
    /// The time at which each node that serves again returns to the records.
    pub(crate) returning: BTreeMap<NodeName, Timestamp>,
    pub(crate) failure: Option<String>,
    /// The addresses that the cluster may have written. Each is recorded before it is used.
    pub(crate) claimed: BTreeSet<IpAddr>,
    pub(crate) names: BTreeMap<Domain, NameStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct NameStatus {
    pub(crate) state: DnsNameState,
    /// The addresses that the provider had.
    pub(crate) addresses: BTreeSet<IpAddr>,
    pub(crate) changed_at: Timestamp,
    /// The addresses that all recent changes have kept, so that not even a late or partial request
    /// removes one. `None` before the first change.
    pub(crate) firm: Option<BTreeSet<IpAddr>>,
    /// The time at which the last change was planned.
    pub(crate) planned_at: Timestamp,
    pub(crate) failure: Option<String>,
}

/// The state of a name in a managed zone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DnsNameState {
    /// Its records have not been written yet.
    #[default]
    Pending,
    /// Its records follow the nodes.
    Managed,
    /// The provider has refused a change.
    Failed,
    /// It has addresses that no cluster has marked, or gets them from a foreign wildcard.
    Foreign,
    /// It has a CNAME, a delegation or a routing policy.
    Alias,
    /// It gets MX records from a wildcard, which any record of its own would hide.
    WildcardMx,
    /// It has this cluster's mark, and someone else has added or removed an address.
    Edited,
    /// It has the mark of another cluster.
    Contested,
    /// An admin has excluded it.
    Released,
}

/// The targets that the leader's resolvers returned for each domain that leads to the cluster.
pub(crate) type ResolvedDomains = BTreeMap<Domain, DomainTargets>;

/// The addresses to which the domains of the cluster resolve.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DomainTargets {
    /// The addresses of present and former members.
    pub(crate) nodes: BTreeMap<IpAddr, NodeName>,
    pub(crate) floating: BTreeSet<IpAddr>,
    /// True if it also has other addresses. They are not stored, since those of a CDN change often.
    pub(crate) has_others: bool,
}

/// An admin's command about DNS records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsAction {
    /// Opts a zone in, or resumes it. Without addresses, it keeps those that it has.
    Manage(Domain, Option<ZoneAddresses>),
    /// Stops changing a zone, and leaves its records.
    Unmanage(Domain),
    /// Takes over the records of a name, for the clients of a port. `None` leaves its port
    /// unchanged.
    Adopt(Domain, Option<u16>),
    /// Stops changing a name, and leaves its records.
    Release(Domain),
}

/// A finding of the leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsReport {
    Zone {
        name: Domain,
        revision: u64,
        status: ZoneStatus,
    },
    Resolved(ResolvedDomains),
}

impl ManagedZone {
    /// Returns the innermost of `zones` that contains a domain.
    pub(crate) fn containing<'a>(zones: &'a [Self], domain: &str) -> Option<&'a Self> {
        zones
            .iter()
            .filter(|zone| {
                let below = domain.strip_suffix(zone.name.as_str());
                below.is_some_and(|below| below.is_empty() || below.ends_with('.'))
            })
            .max_by_key(|zone| zone.name.as_str().len())
    }
}
