//! The output of `jaco dns`, and the problems of managed zones.

use std::collections::BTreeSet;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::cluster::dns_zones::{DnsNameState, ManagedZone, NameChoice, ZoneAddresses};
use crate::cluster::incident_kind::IncidentKind;
use crate::cluster::incidents::Topic;
use crate::id::Domain;

/// The output of `jaco dns list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DnsZoneList {
    pub zones: Vec<DnsZoneRow>,
}

/// A managed zone with its names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DnsZoneRow {
    pub zone: Domain,
    pub addresses: ZoneAddresses,
    /// False until the leader has acted on the last command.
    pub checked: bool,
    /// The reason why the records of the zone do not follow the nodes.
    pub problem: Option<String>,
    pub names: Vec<DnsNameRow>,
}

/// A name in a managed zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DnsNameRow {
    pub name: Domain,
    pub state: DnsNameState,
    /// The addresses that the provider had at the last check.
    pub addresses: BTreeSet<IpAddr>,
    /// The reason why its records do not follow the nodes.
    pub reason: Option<String>,
}

/// Lists the managed zones with their names.
pub fn list(state: &ClusterState) -> DnsZoneList {
    let zones = ManagedZone::all(state);

    let rows = zones.iter().map(|zone| {
        let mut names = zone.wanted_names(state, &zones);
        names.extend(zone.choices.keys().chain(zone.status.names.keys()).cloned());

        DnsZoneRow {
            zone: zone.name.clone(),
            addresses: zone.addresses,
            checked: zone.status.is_checked,
            problem: problem(zone),
            names: names.into_iter().map(|name| name_row(zone, name)).collect(),
        }
    });
    DnsZoneList {
        zones: rows.collect(),
    }
}

/// Returns each problem with its topic and advice. A name that was never the cluster's is none,
/// since it may point to a CDN on purpose.
pub(super) fn problems(state: &ClusterState) -> Vec<(Topic, String, String)> {
    let mut problems = Vec::new();
    if state.is_drill() {
        return problems;
    }

    for zone in ManagedZone::all(state) {
        let name = &zone.name;
        if let Some(reason) = problem(&zone) {
            let advice = if zone.is_paused {
                format!("once the old hosts are off, run `jaco dns manage {name}`")
            } else {
                "fix the cause; JACO retries automatically".to_owned()
            };
            let problem = format!("the records in {name} do not follow the nodes: {reason}");
            problems.push((
                IncidentKind::DnsFailing.topic(name.as_str()),
                problem,
                advice,
            ));
        }

        for (name, status) in &zone.status.names {
            if matches!(status.state, DnsNameState::Edited | DnsNameState::Contested)
                && let Some(reason) = obstacle(status.state)
            {
                problems.push((
                    IncidentKind::DnsConflict.topic(name.as_str()),
                    format!("the records of {name} do not follow the nodes: {reason}"),
                    format!(
                        "leave them with `jaco dns release '{name}'`, or point them at this \
                         cluster with `jaco dns adopt '{name}'`"
                    ),
                ));
            }
        }
    }
    problems
}

fn problem(zone: &ManagedZone) -> Option<String> {
    if zone.is_paused {
        return Some("the zone is paused since the restore".to_owned());
    }

    zone.status.failure.clone().or_else(|| {
        let mut names = zone.status.names.iter();
        names.find_map(|(name, status)| Some(format!("{name}: {}", status.failure.as_ref()?)))
    })
}

fn name_row(zone: &ManagedZone, name: Domain) -> DnsNameRow {
    let status = zone.status.names.get(&name).cloned().unwrap_or_default();
    let state = match zone.choices.get(&name) {
        Some(NameChoice::Released) => DnsNameState::Released,
        _ => status.state,
    };

    DnsNameRow {
        name,
        state,
        addresses: status.addresses,
        reason: status
            .failure
            .or_else(|| obstacle(state).map(str::to_owned)),
    }
}

fn obstacle(state: DnsNameState) -> Option<&'static str> {
    match state {
        DnsNameState::Foreign => Some("JACO did not create its records or its wildcard"),
        DnsNameState::Alias => Some("the name has a CNAME, a delegation or a routing policy"),
        DnsNameState::Edited => Some("an address was added at the provider"),
        DnsNameState::Contested => Some("another cluster manages the name"),
        DnsNameState::Pending
        | DnsNameState::Managed
        | DnsNameState::Failed
        | DnsNameState::Released => None,
    }
}
