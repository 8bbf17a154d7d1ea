//! The invariants of the simulation, checked by code that is independent of the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::deployment::{Deployment, Phase, ReplicaState};
use jaco_core::cluster::node::NodeStatus;
use jaco_core::error::ErrorCode;
use jaco_core::id::{NodeName, ReplicaId, ServiceName};
use jaco_core::manifest::spec::{Placement, ServiceKind, ServiceSpec};
use jaco_core::node::containers::blobs;
use jaco_core::scheduler::explain;
use jaco_core::time::Timestamp;

use super::clock::SKEWS;
use super::data::{Data, check_stops};
use super::node::{Ledger, SimNode};
use super::notes::NOTES;
use super::raft::Logged;
use super::rule::{Broken, hold};
use super::rules::{self, Jobs};
use super::workload::LARGE;

/// The history that the checks keep.
#[derive(Debug, Default)]
pub struct Witness {
    leaders: BTreeMap<u64, NodeName>,
    committed: Vec<Logged>,
    /// The number of states checked so far.
    states: usize,
    newest: ClusterState,
    data: Data,
    jobs: Jobs,
    /// The revision that each client write created.
    written: BTreeMap<String, u64>,
}

impl Witness {
    /// Checks every node and every new state after a step.
    ///
    /// # Errors
    ///
    /// Returns the first violated invariant.
    pub fn check(
        &mut self,
        nodes: &[SimNode],
        ledger: &Ledger,
        truth: Timestamp,
    ) -> Result<(), Broken> {
        for (id, node) in nodes.iter().enumerate().filter(|(_, node)| node.up) {
            self.check_leader(id, node)?;
            self.check_log(node)?;
        }
        for state in ledger.states_after(self.states) {
            self.states += 1;
            check_time(&self.newest, state, truth)?;
            check_stops(&self.newest, state, nodes)?;
            self.check_state(state)?;
            self.check_writes(state, nodes)?;
        }
        self.data.check_homes(nodes)?;
        self.jobs.check_order(nodes)
    }

    fn check_leader(&mut self, id: usize, node: &SimNode) -> Result<(), Broken> {
        if !node.raft.leads(id) {
            return Ok(());
        }
        let term = node.raft.term;
        if let Some(leader) = self.leaders.get(&term) {
            hold!(
                *leader == node.name,
                "term {term} has leaders {leader} and {}",
                node.name
            );
            return Ok(());
        }
        self.leaders.insert(term, node.name.clone());
        let held = node.raft.log.get(..self.committed.len());
        hold!(
            held == Some(&self.committed),
            "{} leads term {term} without all committed entries",
            node.name
        );
        Ok(())
    }

    /// Checks that a committed entry is the same on all nodes and never changes.
    fn check_log(&mut self, node: &SimNode) -> Result<(), Broken> {
        let from = node.checked.min(self.committed.len());
        for (i, entry) in node.raft.log[..node.raft.commit]
            .iter()
            .enumerate()
            .skip(from)
        {
            match self.committed.get(i) {
                Some(committed) => hold!(committed == entry, "{} lost entry {i}", node.name),
                None => self.committed.push(entry.clone()),
            }
        }
        Ok(())
    }

    /// Checks the invariants that need only one state.
    fn check_state(&mut self, state: &ClusterState) -> Result<(), Broken> {
        let mut holders = BTreeMap::new();
        for replica in state.replicas() {
            for address in replica.addresses.values() {
                let other = holders.insert(*address, &replica.id);
                hold!(
                    other.is_none(),
                    "{address} belongs to {} and {}",
                    replica.id,
                    other.expect("just seen")
                );
            }
        }
        rules::check(state)?;
        self.jobs.note(state);
        self.jobs.check(state)?;
        self.data.note_removals(&self.newest, state);
        self.newest = state.clone();
        Ok(())
    }

    /// Checks that each write is applied once, and only after a majority has its blob.
    fn check_writes(&mut self, state: &ClusterState, nodes: &[SimNode]) -> Result<(), Broken> {
        let Some(notes) = state.deployments.get(NOTES) else {
            return Ok(());
        };
        let number = notes.current;
        for hash in notes.spec().contents.keys() {
            let is_new = !self.written.contains_key(hash);
            let first = *self.written.entry(hash.clone()).or_insert(number);
            hold!(
                first == number,
                "{hash} created revisions {first} and {number}"
            );
            let having = nodes.iter().filter(|node| node.contents.contains_key(hash));
            let having = having.count();
            hold!(
                !is_new || having > nodes.len() / 2,
                "{hash} is referenced but on only {having} disks"
            );
        }
        Ok(())
    }

    /// Checks that an acknowledged write was applied.
    ///
    /// # Errors
    ///
    /// Fails if the write is missing.
    pub fn check_written(&self, hash: &str) -> Result<(), Broken> {
        let happened = self.written.contains_key(hash);
        hold!(happened, "{hash} was acknowledged but not applied");
        Ok(())
    }

    /// Returns the number of terms that had a leader.
    pub fn terms(&self) -> usize {
        self.leaders.len()
    }

    /// Returns the number of committed entries.
    pub fn committed(&self) -> usize {
        self.committed.len()
    }
}

/// Checks that the log's time is close to the true time, and that rejected domains honour their
/// back-off.
fn check_time(before: &ClusterState, state: &ClusterState, truth: Timestamp) -> Result<(), Broken> {
    let most = SKEWS.into_iter().max().unwrap_or_default() as u64;
    let ahead = state.clock.since(truth);
    hold!(
        ahead <= Duration::from_millis(most),
        "the log is {ahead:?} ahead"
    );
    for (domain, certificate) in &state.certs {
        let was = before.certs.get(domain);
        let was = was.and_then(|was| was.failure.as_ref());
        let Some((was, is)) = was.zip(certificate.failure.as_ref()) else {
            continue;
        };
        hold!(
            is.attempts == was.attempts || is.at >= was.next_attempt_at,
            "the order was retried too early"
        );
    }
    Ok(())
}

/// Lists the differences from the declared state. The list is empty once the cluster has converged.
pub fn shortcomings(nodes: &[SimNode]) -> Vec<String> {
    let Some(newest) = nodes
        .iter()
        .map(|node| &node.state)
        .max_by_key(|state| state.index)
    else {
        return Vec::new();
    };
    let mut missing = Vec::new();
    for node in nodes.iter().filter(|node| node.state.index != newest.index) {
        missing.push(format!("{} is behind", node.name));
    }
    for node in newest
        .nodes
        .values()
        .filter(|node| node.status() != NodeStatus::Ready)
    {
        missing.push(format!("{} is {:?}", node.name, node.status()));
    }
    for deployment in newest.deployments.values() {
        if deployment.deleting {
            missing.push(format!("{} is not deleted", deployment.name));
        }
        for (name, service) in &deployment.spec().services {
            missing.extend(service_shortcoming(newest, deployment, name, service));
        }
    }
    missing.extend(stray_containers(newest, nodes));
    for node in nodes {
        let plan = blobs::plan(newest, &node.contents, newest.clock);
        if plan != blobs::Plan::default() {
            missing.push(format!("{} has the wrong blobs: {plan:?}", node.name));
        }
    }
    missing
}

fn service_shortcoming(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
    service: &ServiceSpec,
) -> Option<String> {
    let replicas: Vec<_> = deployment
        .replicas
        .values()
        .filter(|replica| replica.service == *name)
        .collect();
    let wanted = match &service.placement {
        Placement::Global => state.nodes.len(),
        Placement::Hosts(hosts) => {
            let there = hosts.iter().filter(|host| state.nodes.contains_key(*host));
            return pinned_shortcoming(state, deployment, name, service, there.count());
        }
        _ => service.replicas as usize,
    };
    let right = replicas.iter().all(|replica| {
        let ended = ReplicaState::Completed;
        replica.spec_hash == service.spec_hash
            && replica.phase == Phase::Active
            && match service.kind {
                ServiceKind::Service => replica.state() == ReplicaState::Running,
                ServiceKind::Job => replica.state() == ended,
            }
    });
    if service.reservations.cpu_millis > 0 && wanted > room(state) {
        // The remaining replicas stay on their revision, and the status explains why.
        let is_reported = explain::pending(state, deployment, name, service);
        let is_reported =
            is_reported.and_then(|cause| cause.code) == Some(ErrorCode::InsufficientCapacity);
        let full = replicas.len() == room(state);
        return (!is_reported || !full).then(|| {
            format!(
                "{name} has {} replicas, reason reported: {is_reported}",
                replicas.len()
            )
        });
    }
    let states: Vec<_> = replicas
        .iter()
        .map(|replica| {
            (
                &replica.id,
                replica.state(),
                &replica.node,
                &replica.spec_hash,
            )
        })
        .collect();
    let rollout = deployment.rollouts.get(name);
    (replicas.len() != wanted || !right).then(|| {
        let dep = &deployment.name;
        format!("{dep}/{name} wants {wanted}, has {states:?} in {rollout:?}")
    })
}

/// Returns the number of replicas reserving [`LARGE`] that fit in the cluster.
fn room(state: &ClusterState) -> usize {
    let engines = state.nodes.values().filter_map(|node| node.engine());
    let fitting = engines.map(|engine| (engine.capacity.cpu_millis / LARGE) as usize);
    fitting.sum()
}

/// Checks that a pinned service with a missing host has no surplus replicas and reports the reason.
fn pinned_shortcoming(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
    service: &ServiceSpec,
    there: usize,
) -> Option<String> {
    let wanted = service.replicas as usize;
    let running = deployment.replicas_of(name).filter(|replica| {
        replica.spec_hash == service.spec_hash
            && replica.phase == Phase::Active
            && replica.state() == ReplicaState::Running
    });
    let (running, all) = (running.count(), deployment.replicas_of(name).count());
    if there >= wanted {
        return (running != wanted || all != wanted)
            .then(|| format!("{name} wants {wanted}, has {all} and {running} run"));
    }
    let is_reported = explain::pending(state, deployment, name, service).is_some();
    (all > there || !is_reported)
        .then(|| format!("{name} has {all} on {there} hosts, reason reported: {is_reported}"))
}

/// Lists the mismatches between the running containers and the replicas in the state.
fn stray_containers(state: &ClusterState, nodes: &[SimNode]) -> Vec<String> {
    let wanted: BTreeSet<_> = state
        .replicas()
        .map(|r| (&r.node, &r.id, r.generation))
        .collect();
    let containers = nodes.iter().flat_map(|node| {
        let containers = node.engine.containers.values();
        containers.map(move |c| (&node.name, &c.replica, c.generation))
    });
    let running: Vec<_> = containers.collect();
    let set: BTreeSet<_> = running.iter().copied().collect();
    // After a rollback, a job that completed under another revision counts without its container.
    let is_done = |id: &ReplicaId| state.replica(id).is_ok_and(|it| it.has_completed());
    let mut stray: Vec<String> = set
        .symmetric_difference(&wanted)
        .filter(|odd| set.contains(*odd) || !is_done(odd.1))
        .map(|odd| format!("container {odd:?}"))
        .collect();
    if set.len() != running.len() {
        stray.push("two containers of one replica".to_owned());
    }
    stray
}
