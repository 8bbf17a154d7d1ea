//! The records that a zone should have.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::cluster::dns_zones::{DnsReport, ManagedZone, ZoneStatus};
use crate::cluster::{ClusterState, Command};
use crate::hash::sha256_hex;
use crate::id::{Domain, NodeName};
use crate::time::Timestamp;

/// The names of a zone, and the addresses that each should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneGoal {
    pub(super) zone: Domain,
    pub(super) revision: u64,
    pub(super) addresses: BTreeSet<IpAddr>,
    /// The addresses of the names that follow a port.
    pub(super) by_port: BTreeMap<Domain, BTreeSet<IpAddr>>,
    pub(super) returning: BTreeMap<NodeName, Timestamp>,
    pub(super) kept: BTreeSet<Domain>,
    /// The names whose records are to be deleted.
    pub(super) expired: BTreeSet<Domain>,
}

impl ZoneGoal {
    /// Returns the name of the zone.
    pub fn zone(&self) -> &Domain {
        &self.zone
    }

    /// Returns the names whose records a plan needs.
    pub fn names_to_read(&self) -> BTreeSet<String> {
        let names = self.kept.union(&self.expired);
        let delegations = names.clone().flat_map(|name| self.delegation_points(name));

        names
            .flat_map(|name| self.wildcards_above(name).into_iter().chain([name.clone()]))
            .flat_map(|name| [name.to_string(), self.mark_name(&name)])
            .chain(delegations)
            .collect()
    }

    /// Returns false once an admin has changed the settings of the zone.
    pub fn is_current(&self, state: &ClusterState) -> bool {
        self.settings(state).is_some()
    }

    /// Returns the command that records why the zone cannot be read, unless the state has that.
    pub fn failure(&self, state: &ClusterState, reason: String) -> Option<Command> {
        let known = self.settings(state)?.status;
        let status = ZoneStatus {
            is_checked: true,
            failure: Some(reason),
            returning: self.returning.clone(),
            ..known.clone()
        };

        (status != known).then(|| self.report(status))
    }

    /// Returns the addresses that a name should have. Without any, its records stay as they are.
    pub(super) fn addresses_for(&self, name: &Domain) -> &BTreeSet<IpAddr> {
        self.by_port.get(name).unwrap_or(&self.addresses)
    }

    pub(super) fn settings(&self, state: &ClusterState) -> Option<ManagedZone> {
        ManagedZone::named(state, &self.zone).filter(|zone| zone.revision == self.revision)
    }

    /// Returns the wildcards of the zone that can answer for a name, the nearest first.
    pub(super) fn wildcards_above(&self, name: &Domain) -> Vec<Domain> {
        let name = name.as_str();

        name.match_indices('.')
            .map(|(position, _)| &name[position..])
            .filter(|suffix| suffix.len() > self.zone.as_str().len())
            .map(|suffix| Domain::new(format!("*{suffix}")))
            .collect()
    }

    /// Returns the names at which NS records would delegate `name`: itself and its parents. The NS
    /// records at the top of the zone name the zone's own servers.
    pub(super) fn delegation_points(&self, name: &Domain) -> Vec<String> {
        let name = name.as_str();

        name.match_indices('.')
            .map(|(position, _)| &name[position + 1..])
            .chain([name])
            .filter(|point| point.len() > self.zone.as_str().len())
            .map(str::to_owned)
            .collect()
    }

    /// Returns the name of the TXT record with the owner of `name`. A record below `name` would
    /// hide it from a wildcard (RFC 4592, section 2.2.2), so this one is directly below the zone.
    pub(super) fn mark_name(&self, name: &Domain) -> String {
        format!(
            "_jaco-{:.16}.{}",
            sha256_hex(name.as_str().as_bytes()),
            self.zone
        )
    }

    pub(super) fn report(&self, status: ZoneStatus) -> Command {
        let report = DnsReport::Zone {
            name: self.zone.clone(),
            revision: self.revision,
            status,
        };
        Command::ReportDns(report)
    }
}
