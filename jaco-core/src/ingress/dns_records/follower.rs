//! Decides when the leader compares a zone with its goal.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::damping::NodeDamper;
use super::goal::ZoneGoal;
use crate::backoff::Backoff;
use crate::cluster::ClusterState;
use crate::cluster::dns_zones::{DnsNameState, ManagedZone, ZoneStatus};
use crate::cluster::queries::port_reach::PortReach;
use crate::id::Domain;
use crate::time::Timestamp;

/// The time for which a name keeps its records without a route, so that a rollback finds them.
const DELETE_AFTER: Duration = Duration::from_secs(10 * 60);
const RETRY_AFTER: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));
/// The time between the checks of a zone at rest. The first ones come sooner, since a late request
/// of a former leader may have undone a change.
const RECHECK_AFTER: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_secs(5 * 60));

/// The leader's memory of the managed zones. A new leader starts with an empty one.
#[derive(Debug, Default)]
pub struct ZoneFollower(BTreeMap<Domain, ZoneMemory>);

#[derive(Debug, Default)]
struct ZoneMemory {
    damper: NodeDamper,
    unrouted_since: BTreeMap<Domain, Timestamp>,
    goal: Option<ZoneGoal>,
    /// True if the goal has changed during the attempt in progress.
    is_overtaken: bool,
    /// The number of attempts at `goal`, and the time at which the last one ended.
    attempts: u32,
    attempted_at: Timestamp,
}

/// Returns the zones whose records the cluster may change.
pub fn active_zones(state: &ClusterState) -> BTreeSet<Domain> {
    ManagedZone::all(state)
        .into_iter()
        .filter(|zone| is_active(state, zone))
        .map(|zone| zone.name)
        .collect()
}

impl ZoneFollower {
    /// The maximum time between two calls of [`Self::due`] while a zone is active.
    pub const INTERVAL: Duration = Duration::from_secs(1);

    /// Returns the goals to work on now. `busy` lists the zones with work in progress.
    pub fn due(
        &mut self,
        state: &ClusterState,
        busy: &BTreeSet<Domain>,
        now: Timestamp,
    ) -> Vec<ZoneGoal> {
        let zones = ManagedZone::all(state);
        self.0
            .retain(|name, _| zones.iter().any(|zone| zone.name == *name));

        let mut due = Vec::new();
        for zone in zones.iter().filter(|zone| is_active(state, zone)) {
            let memory = self.0.entry(zone.name.clone()).or_default();
            let goal = memory.goal(state, zone, zone.wanted_names(state, &zones), now);

            let is_busy = busy.contains(&zone.name);
            memory.is_overtaken = is_busy && memory.goal.as_ref() != Some(&goal);
            if is_busy {
                memory.attempted_at = now;
            } else if memory.begin(&goal, &zone.status, now) {
                due.push(goal);
            }
        }
        due
    }

    /// Returns true if the attempt at a zone should end, since it would write outdated addresses.
    pub fn is_overtaken(&self, zone: &Domain) -> bool {
        self.0.get(zone).is_none_or(|memory| memory.is_overtaken)
    }
}

impl ZoneMemory {
    fn goal(
        &mut self,
        state: &ClusterState,
        zone: &ManagedZone,
        mut kept: BTreeSet<Domain>,
        now: Timestamp,
    ) -> ZoneGoal {
        let earlier = std::mem::take(&mut self.unrouted_since);
        let mut expired = BTreeSet::new();

        for (name, status) in &zone.status.names {
            if kept.contains(name) {
                continue;
            }
            let since = earlier.get(name).map_or(now, |since| now.min(*since));
            self.unrouted_since.insert(name.clone(), since);

            let is_own = matches!(status.state, DnsNameState::Managed | DnsNameState::Failed);
            if is_own && now.since(since) < DELETE_AFTER {
                kept.insert(name.clone());
            } else {
                expired.insert(name.clone());
            }
        }

        let steady = self.damper.addresses(state, zone, now);
        let addresses = served(state, zone, 443, &steady);
        let by_port = zone
            .ports
            .iter()
            .map(|(name, port)| {
                let open = port_addresses(state, zone, *port, &steady);
                (name.clone(), served(state, zone, *port, &open))
            })
            .collect();

        ZoneGoal {
            zone: zone.name.clone(),
            revision: zone.revision,
            addresses,
            by_port,
            returning: self.damper.returning(),
            kept,
            expired,
        }
    }

    /// Counts an attempt and returns true, if one is due.
    fn begin(&mut self, goal: &ZoneGoal, status: &ZoneStatus, now: Timestamp) -> bool {
        let pauses = if is_reached(goal, status) {
            RECHECK_AFTER
        } else {
            RETRY_AFTER
        };
        let pause = self.attempted_at..self.attempted_at + pauses.delay(self.attempts);

        if self.goal.as_ref() != Some(goal) {
            self.goal = Some(goal.clone());
            self.attempts = 0;
        } else if pause.contains(&now) {
            return false;
        }

        self.attempts = self.attempts.saturating_add(1);
        self.attempted_at = now;
        true
    }
}

/// Returns those of the `steady` addresses at which a port is open. Failing that, a drained or
/// unsteady node with the port is better than none.
fn port_addresses(
    state: &ClusterState,
    zone: &ManagedZone,
    port: u16,
    steady: &BTreeSet<IpAddr>,
) -> BTreeSet<IpAddr> {
    let nodes = PortReach::nodes_of(state, port).unwrap_or_default();
    let open: BTreeSet<IpAddr> = nodes
        .iter()
        .flat_map(|name| zone.addresses_of(state, &state.nodes[name]))
        .collect();

    if open.is_disjoint(steady) {
        open
    } else {
        &open & steady
    }
}

/// Returns the addresses whose family a port serves.
///
/// Over IPv6, all clients of a published port share one source address, which defeats bans and the
/// checks of mail servers. Such a port therefore has IPv6 only if there is nothing else, or if it
/// uses the PROXY protocol.
fn served(
    state: &ClusterState,
    zone: &ManagedZone,
    port: u16,
    addresses: &BTreeSet<IpAddr>,
) -> BTreeSet<IpAddr> {
    let mut served = addresses.clone();

    match PortReach::all(state).get(&port) {
        Some(reach) if reach.hides_ipv6_clients && addresses.iter().any(IpAddr::is_ipv4) => {
            served.retain(IpAddr::is_ipv4);
        }
        Some(_) => {}
        None => {
            for node in state.nodes.values() {
                if node.report.as_ref().is_some_and(|own| own.is_web_ipv4_only) {
                    let own = zone.addresses_of(state, node);
                    served.retain(|address| address.is_ipv4() || !own.contains(address));
                }
            }
        }
    }
    served
}

fn is_active(state: &ClusterState, zone: &ManagedZone) -> bool {
    !zone.is_paused && !state.is_drill()
}

fn is_reached(goal: &ZoneGoal, status: &ZoneStatus) -> bool {
    status.is_checked
        && status.failure.is_none()
        && status.names.keys().eq(&goal.kept)
        && status.names.iter().all(|(name, found)| match found.state {
            DnsNameState::Pending | DnsNameState::Failed => false,
            DnsNameState::Managed => found.addresses == *goal.addresses_for(name),
            _ => true,
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::decide::detaching::make_drill;

    #[test]
    fn drill_has_no_goal() {
        let mut state = ClusterState::default();
        let zone = ManagedZone {
            name: "example.com".into(),
            revision: 1,
            addresses: Default::default(),
            is_paused: false,
            choices: BTreeMap::new(),
            ports: BTreeMap::new(),
            status: ZoneStatus::default(),
        };
        zone.store(&mut state);
        let due = |state: &ClusterState| {
            ZoneFollower::default().due(state, &BTreeSet::new(), state.clock)
        };
        assert_eq!(due(&state).len(), 1);

        make_drill(&mut state).unwrap();
        assert_eq!(due(&state), []);
    }
}
