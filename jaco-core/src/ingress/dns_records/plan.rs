//! Compares the records of a zone with its goal, and decides which of them the cluster may change.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::goal::ZoneGoal;
use super::record_set::{RecordSet, RecordSetChange, RecordSetKind};
use crate::cluster::dns_zones::{DnsNameState, NameChoice, NameStatus, ZoneAddresses, ZoneStatus};
use crate::cluster::queries::floating::floating_addresses;
use crate::cluster::{ClusterState, Command, public_addresses};
use crate::hash::sha256_hex;
use crate::id::Domain;
use crate::ingress::certs::dns::RECORD_TTL;
use crate::time::Timestamp;

const MARK_PREFIX: &str = "jaco-owner=";
/// The time after which a request to the provider no longer takes effect.
const IN_FLIGHT_FOR: Duration = Duration::from_secs(5 * 60);

/// Maximum number of names in one call of the provider. A newer goal waits for one such call.
const BATCH_NAMES: usize = 100;

/// The changes that bring a zone to its goal.
#[derive(Debug)]
pub struct ZonePlan<'a> {
    /// The changes of each name. Make them in order, and skip the rest of a name's after a failure.
    pub changes: BTreeMap<Domain, Vec<RecordSetChange>>,
    goal: &'a ZoneGoal,
    known: ZoneStatus,
    status: ZoneStatus,
}

impl<'a> ZonePlan<'a> {
    /// Plans from the records that the provider has. Returns `None` if the goal is outdated.
    pub fn new(
        state: &ClusterState,
        goal: &'a ZoneGoal,
        found: &[RecordSet],
        now: Timestamp,
    ) -> Option<Self> {
        let zone = goal.settings(state)?;
        let owner = RecordOwner::of(state, &zone.status);
        let nodes = state.nodes.values();
        let offered: BTreeSet<IpAddr> = nodes
            .flat_map(|node| zone.addresses_of(state, node))
            .collect();

        let mut plan = Self {
            changes: BTreeMap::new(),
            goal,
            status: ZoneStatus {
                is_checked: zone.status.is_checked,
                was_read: true,
                returning: goal.returning.clone(),
                failure: goal
                    .addresses
                    .is_empty()
                    .then(|| no_address(zone.addresses)),
                claimed: goal
                    .by_port
                    .values()
                    .flatten()
                    .chain(&goal.addresses)
                    .copied()
                    .collect(),
                names: BTreeMap::new(),
            },
            known: zone.status,
        };

        let is_adopting = |name: &Domain| {
            !goal.expired.contains(name) && zone.choices.get(name) == Some(&NameChoice::Adopting)
        };
        // A new record would take clients away from such a wildcard, which may lead to a CDN.
        let has_foreign_wildcard = |name: &Domain| {
            let nearest = goal.wildcards_above(name).into_iter().find_map(|wildcard| {
                let records = NameRecords::select(goal, &wildcard, found);
                let obstacle = owner.obstacle(&wildcard, &records, is_adopting(&wildcard));
                (!records.is_free()).then_some(obstacle)
            });
            nearest.flatten().is_some()
        };

        for name in goal.kept.union(&goal.expired) {
            let records = NameRecords::select(goal, name, found);
            let is_expired = goal.expired.contains(name);
            let mut obstacle = owner.obstacle(name, &records, is_adopting(name));
            if records.is_free() && !is_adopting(name) && has_foreign_wildcard(name) {
                obstacle = Some(DnsNameState::Foreign);
            } else if records.is_free() && !is_adopting(name) && inherits_mx(goal, name, found) {
                obstacle = Some(DnsNameState::WildcardMx);
            }

            // Under the mark of an ancestor, the state may be older than the records.
            let own_mark = mark(&state.epoch(), name);
            if records.marks().eq([&own_mark])
                && !is_adopting(name)
                && plan.is_narrowed(name, &records.addresses())
            {
                obstacle = obstacle.or(Some(DnsNameState::Edited));
            }

            let wanted = goal.addresses_for(name);
            let changes = match obstacle {
                None if is_expired => records.deletion(),
                None if !wanted.is_empty() => records.update(own_mark, wanted, &offered),
                _ => Vec::new(),
            };
            if !is_expired || !changes.is_empty() {
                plan.add(name, records.addresses(), obstacle, changes, now);
            }
        }
        Some(plan)
    }

    /// Returns the names in the groups that the provider gets together. A provider may refuse a
    /// complete group for one name, so a name that has failed comes alone, and last.
    pub fn batches(&self) -> Vec<Vec<&Domain>> {
        let (failed, others): (Vec<_>, Vec<_>) = self.changes.keys().partition(|name| {
            let known = self.known.names.get(*name);
            known.is_some_and(|status| status.state == DnsNameState::Failed)
        });

        let groups = others.chunks(BATCH_NAMES).chain(failed.chunks(1));
        groups.map(<[_]>::to_vec).collect()
    }

    /// Returns the command that must be committed before the first change.
    pub fn claim(&self) -> Command {
        self.goal.report(self.status.clone())
    }

    /// Returns the command that ends an attempt, unless the state has its result. `errors` has the
    /// provider's reasons for the changes that remain.
    pub fn outcome(mut self, mut errors: BTreeMap<Domain, String>) -> Option<Command> {
        for (name, status) in &mut self.status.names {
            if self.changes.contains_key(name) {
                let lost = || "the provider accepted a change, but does not list it".to_owned();
                status.state = DnsNameState::Failed;
                status.failure = Some(errors.remove(name).unwrap_or_else(lost));
            }
        }

        self.status.is_checked = true;
        (self.status != self.known).then(|| self.goal.report(self.status))
    }

    /// Returns true if someone else has removed some, but not all, of the addresses of a name.
    fn is_narrowed(&self, name: &Domain, found: &BTreeSet<IpAddr>) -> bool {
        let Some(known) = self.known.names.get(name) else {
            return false;
        };
        let expected = &known.addresses & self.goal.addresses_for(name);

        !found.is_empty()
            && known.firm.iter().flatten().any(|address| {
                !found.contains(address)
                    && (known.state == DnsNameState::Edited || expected.contains(address))
            })
    }

    fn add(
        &mut self,
        name: &Domain,
        addresses: BTreeSet<IpAddr>,
        obstacle: Option<DnsNameState>,
        changes: Vec<RecordSetChange>,
        now: Timestamp,
    ) {
        self.status
            .claimed
            .extend(addresses.intersection(&self.known.claimed));

        let mut status: NameStatus = self.known.names.get(name).cloned().unwrap_or_default();
        if status.addresses != addresses {
            status.addresses = addresses;
            status.changed_at = now;
        }

        let wanted = self.goal.addresses_for(name);
        if !changes.is_empty() {
            status.planned_at = now;
        }
        if self.goal.expired.contains(name) {
            status.firm = Some(BTreeSet::new());
        } else if obstacle.is_none() && !wanted.is_empty() {
            let is_recent = now.since(status.planned_at) < IN_FLIGHT_FOR;
            status.firm = Some(match status.firm.take() {
                Some(firm) if is_recent => &firm & wanted,
                _ => wanted.clone(),
            });
        }

        // A name keeps its state during a change, so that a retry resolves no incident.
        if !changes.is_empty() {
            self.changes.insert(name.clone(), changes);
        } else if obstacle.is_some() || !wanted.is_empty() {
            status.state = obstacle.unwrap_or(DnsNameState::Managed);
            status.failure = None;
        }
        self.status.names.insert(name.clone(), status);
    }
}

/// The marks and the addresses that this cluster recognizes as its own.
struct RecordOwner {
    /// The current epoch and its ancestors. The hosts of an ancestor do not recognize later marks.
    epochs: Vec<String>,
    addresses: BTreeSet<IpAddr>,
}

impl RecordOwner {
    fn of(state: &ClusterState, status: &ZoneStatus) -> Self {
        let ancestors = state.epoch.clone().ancestors.into_keys();
        let mut addresses = &status.claimed | &floating_addresses(state);
        addresses.extend(
            state
                .nodes
                .values()
                .flat_map(|node| public_addresses::all(node)),
        );

        Self {
            epochs: ancestors.chain([state.epoch()]).collect(),
            addresses,
        }
    }

    /// Returns the reason why a name must stay as it is.
    fn obstacle(
        &self,
        name: &Domain,
        records: &NameRecords,
        is_adopting: bool,
    ) -> Option<DnsNameState> {
        let is_own_mark =
            |text: &String| self.epochs.iter().any(|epoch| mark(epoch, name) == *text);
        let is_own_address = |text: &String| {
            text.parse::<IpAddr>()
                .is_ok_and(|address| self.addresses.contains(&address))
        };

        if records.is_alias {
            Some(DnsNameState::Alias)
        } else if is_adopting {
            None
        } else if records.marks().next().is_none() {
            records.values().next().map(|_| DnsNameState::Foreign)
        } else if !records.marks().all(is_own_mark) {
            Some(DnsNameState::Contested)
        } else if !records.values().all(is_own_address) {
            Some(DnsNameState::Edited)
        } else {
            None
        }
    }
}

/// The records that concern one name.
struct NameRecords {
    mark: RecordSet,
    ipv4: RecordSet,
    ipv6: RecordSet,
    is_alias: bool,
}

impl NameRecords {
    fn select(goal: &ZoneGoal, name: &Domain, found: &[RecordSet]) -> Self {
        let merged = |name: &str, kind| {
            let parts = found
                .iter()
                .filter(|set| set.kind == kind && set.name == name);
            let ttl = parts.clone().map(|set| set.ttl).max().unwrap_or(RECORD_TTL);
            RecordSet::new(name, kind, ttl, parts.flat_map(|set| &set.values))
        };

        let points = goal.delegation_points(name);
        let is_alias = found.iter().any(|set| match set.kind {
            RecordSetKind::Alias => set.name == name.as_str(),
            RecordSetKind::Ns => points.contains(&set.name),
            _ => false,
        });

        Self {
            mark: merged(&goal.mark_name(name), RecordSetKind::Txt),
            ipv4: merged(name.as_str(), RecordSetKind::A),
            ipv6: merged(name.as_str(), RecordSetKind::Aaaa),
            is_alias,
        }
    }

    fn is_free(&self) -> bool {
        !self.is_alias && self.marks().chain(self.values()).next().is_none()
    }

    fn marks(&self) -> impl Iterator<Item = &String> {
        self.mark
            .values
            .iter()
            .filter(|text| text.starts_with(MARK_PREFIX))
    }

    fn values(&self) -> impl Iterator<Item = &String> {
        self.ipv4.values.iter().chain(&self.ipv6.values)
    }

    fn addresses(&self) -> BTreeSet<IpAddr> {
        &addresses_in(&self.ipv4) | &addresses_in(&self.ipv6)
    }

    /// Returns the changes that give the name these addresses. `offered` has those of all members.
    fn update(
        &self,
        mark: String,
        wanted: &BTreeSet<IpAddr>,
        offered: &BTreeSet<IpAddr>,
    ) -> Vec<RecordSetChange> {
        let (mut ipv4, ipv6): (BTreeSet<IpAddr>, _) =
            wanted.iter().copied().partition(IpAddr::is_ipv4);
        // Clients without an AAAA record use IPv4, but many cannot do the reverse.
        if ipv4.is_empty() {
            ipv4 = &addresses_in(&self.ipv4) & offered;
        }

        let mut changes = Vec::new();
        if !self.marks().eq([&mark]) {
            changes.push(RecordSetChange::new(self.mark.clone(), RECORD_TTL, [mark]));
        }
        for (old, new) in [(&self.ipv4, ipv4), (&self.ipv6, ipv6)] {
            if addresses_in(old) != new || old.ttl > RECORD_TTL {
                let values = new.iter().map(IpAddr::to_string);
                changes.push(RecordSetChange::new(old.clone(), RECORD_TTL, values));
            }
        }

        // Delete one family only after the other has been written.
        changes.sort_by_key(|change| change.new.values.is_empty());
        changes
    }

    /// Returns the changes that delete the name. The mark goes last, so that a retry recognizes it.
    fn deletion(&self) -> Vec<RecordSetChange> {
        [&self.ipv6, &self.ipv4, &self.mark]
            .into_iter()
            .filter(|old| !old.values.is_empty() && self.marks().next().is_some())
            .map(|old| RecordSetChange::new(old.clone(), RECORD_TTL, None::<&str>))
            .collect()
    }
}

/// Returns true if a wildcard supplies MX records for a name. It does so only while the name has
/// no record of any type (RFC 4592, section 2.2.1).
fn inherits_mx(goal: &ZoneGoal, name: &Domain, found: &[RecordSet]) -> bool {
    let exists = |name: &Domain| found.iter().any(|set| set.name == name.as_str());
    if exists(name) {
        return false;
    }

    let nearest = goal.wildcards_above(name).into_iter().find(exists);
    nearest.is_some_and(|wildcard| {
        found
            .iter()
            .any(|set| set.kind == RecordSetKind::Mx && set.name == wildcard.as_str())
    })
}

fn addresses_in(set: &RecordSet) -> BTreeSet<IpAddr> {
    set.values
        .iter()
        .filter_map(|text| text.parse().ok())
        .collect()
}

/// Returns the text of a mark, which must fit in 255 bytes. The name is for readers of the zone.
fn mark(epoch: &str, name: &Domain) -> String {
    format!(
        "{MARK_PREFIX}{:.16},{name:.200}",
        sha256_hex(epoch.as_bytes())
    )
}

fn no_address(addresses: ZoneAddresses) -> String {
    let lack = match addresses {
        ZoneAddresses::Public => {
            "has a public address; behind NAT, run `jaco node label <node> \
             jaco.public-address=<address>`"
        }
        ZoneAddresses::Private => "advertises an IP address",
        ZoneAddresses::Floating => "can hold a floating address",
    };
    format!("no node that serves {lack}")
}
