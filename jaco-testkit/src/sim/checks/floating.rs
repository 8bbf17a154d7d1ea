//! The floating address leads to a host that serves, and a host that is cut off releases it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::id::NodeName;
use tokio::time::Instant;

use super::rule::{Broken, hold};
use crate::sim::world::host::SimHost;
use crate::sim::world::network::SimNetwork;

/// The time for an election, a move and the end of a lease.
const MOVE_BOUND: Duration = Duration::from_secs(6);

/// The floating address in the hosts' kernels, and in the neighbour cache of a client.
#[derive(Default)]
pub(crate) struct FloatingLink {
    /// The time of each host's last renewal, and its lifetime.
    pub(crate) leases: BTreeMap<NodeName, (Instant, Duration)>,
    /// The sender of the last announcement.
    pub(crate) target: Option<NodeName>,
    /// The faults that are tolerated during a move, each with the time at which it began.
    faults: BTreeMap<String, Instant>,
}

impl FloatingLink {
    /// The only voter has a majority even when it is cut off, and no other host has one without it.
    pub(crate) fn check(
        &mut self,
        state: &ClusterState,
        hosts: &[Arc<SimHost>],
        network: &SimNetwork,
        only_voter: Option<&NodeName>,
    ) -> Result<(), Broken> {
        self.leases
            .retain(|_, (at, lifetime)| at.elapsed() < *lifetime);
        let mut faults = Vec::new();

        for host in hosts {
            let name = &host.name;
            let others = || hosts.iter().filter(|other| other.name != *name);
            let are_others_well =
                others().all(|other| other.is_quiet() && state.nodes.contains_key(&other.name));
            let is_calm = are_others_well && host.is_quiet() && state.nodes.contains_key(name);
            let is_cut_off = others().all(|other| !network.passes(host, other));
            let is_only_voter = only_voter == Some(name);
            let is_gone = !host.daemon().is_running() || is_cut_off && !is_only_voter;
            let lease = self.leases.get(name).map(|(_, lifetime)| *lifetime);

            if self.target.as_ref() == Some(name) {
                // This includes drains, which do not count as faults.
                hold!(
                    lease.is_some() || !is_calm,
                    "floating address: clients reach {name}, which lacks it"
                );
                if is_gone && !is_only_voter && are_others_well && state.nodes.contains_key(name) {
                    faults.push(format!("clients still reach {name}, which is gone"));
                }
            } else if lease.is_some() && is_calm {
                faults.push(format!("{name} has it in addition to its holder"));
            }
            // Only the last running node takes a longer lease.
            if is_gone && lease.is_some_and(|lifetime| lifetime < MOVE_BOUND || are_others_well) {
                faults.push(format!("{name} is gone, and keeps it"));
            }
        }

        self.faults.retain(|fault, _| faults.contains(fault));
        for fault in faults {
            let began_at = self
                .faults
                .entry(fault.clone())
                .or_insert_with(Instant::now);
            hold!(began_at.elapsed() < MOVE_BOUND, "floating address: {fault}");
        }
        Ok(())
    }

    pub(crate) fn check_converged(&self) -> Result<(), Broken> {
        hold!(
            self.target.is_some() && self.leases.keys().eq(&self.target),
            "the floating address is on {:?}, and clients reach {:?}",
            self.leases.keys(),
            self.target
        );
        Ok(())
    }
}
