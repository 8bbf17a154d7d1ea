//! Decides which nodes are in the records. A node leaves quickly, and returns more slowly each
//! time.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::backoff::Backoff;
use crate::cluster::ClusterState;
use crate::cluster::dns_zones::ManagedZone;
use crate::cluster::queries::entrances::should_get_clients;
use crate::id::NodeName;
use crate::time::Timestamp;

/// The time for which a node must be unfit before it leaves. A daemon restarts within it.
const WITHDRAW_AFTER: Duration = Duration::from_secs(3);
/// The time for which a node must be fit before it returns, by the number of its withdrawals.
const RETURN_AFTER: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_secs(16 * 60));
/// The time for which a node must be fit before its withdrawals no longer count.
const RESET_AFTER: Duration = Duration::from_secs(3_600);

/// The recent history of the nodes, for one zone.
#[derive(Debug, Default)]
pub(super) struct NodeDamper(BTreeMap<NodeName, NodeStanding>);

#[derive(Debug)]
struct NodeStanding {
    is_listed: bool,
    is_fit: bool,
    /// The time at which `is_fit` last changed.
    since: Timestamp,
    withdrawals: u32,
    /// True if it last left for a drain, which does not count as a failure.
    was_drained: bool,
}

impl NodeDamper {
    /// Returns the addresses that the records should have. They are empty if no node serves.
    pub(super) fn addresses(
        &mut self,
        state: &ClusterState,
        zone: &ManagedZone,
        now: Timestamp,
    ) -> BTreeSet<IpAddr> {
        self.0.retain(|name, _| state.nodes.contains_key(name));
        let mut offers = Vec::new();

        for node in state.nodes.values() {
            let addresses = zone.addresses_of(state, node);
            let is_fit = should_get_clients(node);

            // A new leader continues from the records that the last one wrote.
            let claimed = &zone.status.claimed;
            let standing = self.0.entry(node.name.clone()).or_insert(NodeStanding {
                is_listed: is_fit && claimed.is_empty() || !addresses.is_disjoint(claimed),
                is_fit,
                since: now,
                withdrawals: 0,
                was_drained: false,
            });
            standing.advance(is_fit, node.drain.is_some(), now);
            offers.push(addresses);
        }

        let is_served = self.0.values().zip(&offers).any(|(standing, addresses)| {
            standing.is_listed && standing.is_fit && !addresses.is_empty()
        });

        let mut listed = BTreeSet::new();
        for (standing, addresses) in self.0.values_mut().zip(offers) {
            // An unsteady node is better than none.
            standing.is_listed |= standing.is_fit && !is_served;
            if standing.is_listed {
                listed.extend(addresses);
            }
        }
        listed
    }

    /// Returns the time at which each fit node that is not in the records returns to them.
    pub(super) fn returning(&self) -> BTreeMap<NodeName, Timestamp> {
        self.0
            .iter()
            .filter(|(_, standing)| standing.is_fit && !standing.is_listed)
            .map(|(name, standing)| (name.clone(), standing.since + standing.delay()))
            .collect()
    }
}

impl NodeStanding {
    fn delay(&self) -> Duration {
        let failures = if self.was_drained {
            0
        } else {
            self.withdrawals
        };
        RETURN_AFTER.delay(failures)
    }

    fn advance(&mut self, is_fit: bool, is_drained: bool, now: Timestamp) {
        if is_fit != self.is_fit || now < self.since {
            self.is_fit = is_fit;
            self.since = now;
        }
        let elapsed = now.since(self.since);

        if is_fit {
            self.is_listed |= elapsed >= self.delay();
            if elapsed >= RESET_AFTER {
                self.withdrawals = 0;
            }
        } else if self.is_listed && elapsed >= WITHDRAW_AFTER {
            self.is_listed = false;
            self.was_drained = is_drained;
            self.withdrawals += u32::from(!is_drained);
        }
    }
}
