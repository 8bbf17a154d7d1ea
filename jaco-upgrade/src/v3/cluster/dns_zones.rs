use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use crate::v3::id::{Domain, NodeName};
use crate::v3::time::Timestamp;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ManagedZone {
    pub(crate) name: Domain,
    pub(crate) revision: u64,
    pub(crate) addresses: ZoneAddresses,
    pub(crate) is_paused: bool,
    pub(crate) choices: BTreeMap<Domain, NameChoice>,
    pub(crate) ports: BTreeMap<Domain, u16>,
    pub(crate) status: ZoneStatus,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ZoneAddresses {
    #[default]
    Public,
    Private,
    Floating,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NameChoice {
    Adopting,
    Adopted,
    Released,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ZoneStatus {
    pub(crate) is_checked: bool,
    pub(crate) was_read: bool,
    pub(crate) returning: BTreeMap<NodeName, Timestamp>,
    pub(crate) failure: Option<String>,
    pub(crate) claimed: BTreeSet<IpAddr>,
    pub(crate) names: BTreeMap<Domain, NameStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct NameStatus {
    pub(crate) state: DnsNameState,
    pub(crate) addresses: BTreeSet<IpAddr>,
    pub(crate) changed_at: Timestamp,
    pub(crate) firm: Option<BTreeSet<IpAddr>>,
    pub(crate) planned_at: Timestamp,
    pub(crate) failure: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsNameState {
    #[default]
    Pending,
    Managed,
    Failed,
    Foreign,
    Alias,
    WildcardMx,
    Edited,
    Contested,
    Released,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ResolvedDomains(pub(crate) BTreeMap<Domain, DomainTargets>);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct DomainTargets {
    pub(crate) nodes: BTreeMap<IpAddr, NodeName>,
    pub(crate) floating: BTreeSet<IpAddr>,
    pub(crate) has_others: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsAction {
    Manage(Domain, Option<ZoneAddresses>),
    Unmanage(Domain),
    Adopt(Domain, Option<u16>),
    Release(Domain),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DnsReport {
    Zone {
        name: Domain,
        revision: u64,
        status: ZoneStatus,
    },
    Resolved(ResolvedDomains),
}

impl ManagedZone {
    pub(crate) fn all(state: &ClusterState) -> Vec<Self> {
        state.records().into_iter().map(|(_, zone)| zone).collect()
    }

    pub(crate) fn named(state: &ClusterState, name: &Domain) -> Option<Self> {
        state.record(&Self::key(name))
    }

    pub(crate) fn key(name: &Domain) -> String {
        format!("_{name}")
    }

    pub(crate) fn containing<'a>(zones: &'a [Self], domain: &str) -> Option<&'a Self> {
        zones
            .iter()
            .filter(|zone| {
                let below = domain.strip_suffix(zone.name.as_str());
                below.is_some_and(|below| below.is_empty() || below.ends_with('.'))
            })
            .max_by_key(|zone| zone.name.as_str().len())
    }

    pub(crate) fn store(&self, state: &mut ClusterState) {
        state.store_record(&Self::key(&self.name), self);
    }
}
