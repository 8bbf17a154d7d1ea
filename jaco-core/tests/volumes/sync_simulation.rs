//! Simulates a synchronous pair under faults, with the real decisions and a model of PostgreSQL.
//!
//! Nodes act on stale states, and their reports arrive late, out of order or never. Clients write
//! to every former primary too. The volume's node must have each acknowledged commit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::deployment::{Phase, ReplicaState};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::sync_pair::{StandbyLogin, SyncEvent, SyncPair, SyncPhase};
use jaco_core::cluster::volume_copies::{CopyEvent, CopyStep};
use jaco_core::cluster::volumes::InstanceState;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::{NodeName, ReplicaId};
use jaco_core::node::containers::{DesiredReplica, desired, replacement, restarts};
use jaco_core::volumes::sync_pair::watch::{
    PairMember, PairRole, PairStep, PrimaryReading, PrimaryWatch, READ_INTERVAL, StandbyProgress,
    StandbyReading, StandbyWatch, members,
};
use jaco_core::volumes::transfers::plan_move;
use jaco_testkit::builders::{Cluster, seen};
use jaco_testkit::soak::Random;

use super::sync_pairs::{POSTGRES, SYNC};
use crate::support::copies::{VOLUME, volume, wanted};
use crate::support::shop::{restart, running};

const STEPS_WITH_FAULTS: u64 = 500;
/// Enough for the longest delay between two attempts.
const STEPS_TO_HEAL: u64 = 1_500;

/// A container, which outlives its daemon.
#[derive(Clone, Default)]
struct Server {
    id: ReplicaId,
    generation: u64,
    has_exited: bool,
    /// For a standby, the node of its primary and its name there.
    follows: Option<(NodeName, String)>,
    has_data: bool,
    waits_for: Option<String>,
}

#[derive(Default)]
struct Host {
    is_daemon_down: bool,
    view: ClusterState,
    server: Option<Server>,
    log: Vec<u64>,
    primary: (u64, PrimaryWatch),
    standby: StandbyWatch,
}

struct World {
    cluster: Cluster,
    dice: Random,
    hosts: BTreeMap<NodeName, Host>,
    /// The hosts that reach neither the leader nor another host.
    isolated: BTreeSet<NodeName>,
    /// True while the hosts reach only the leader.
    is_mesh_down: bool,
    in_flight: Vec<Command>,
    primaries: BTreeSet<ReplicaId>,
    acknowledged: BTreeSet<u64>,
    /// False to simulate a primary that stops waiting by itself.
    is_fenced: bool,
    step: u64,
}

impl World {
    fn new(seed: u64, is_fenced: bool) -> Self {
        let cluster = running(SYNC, POSTGRES);

        Self {
            hosts: cluster
                .state
                .nodes
                .keys()
                .map(|node| (node.clone(), Host::default()))
                .collect(),
            cluster,
            dice: Random(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1),
            isolated: BTreeSet::new(),
            is_mesh_down: false,
            in_flight: Vec::new(),
            primaries: BTreeSet::new(),
            acknowledged: BTreeSet::new(),
            is_fenced,
            step: 0,
        }
    }

    /// Returns the number of primaries, or the first fault.
    fn run(mut self) -> Result<usize, String> {
        while self.step < STEPS_WITH_FAULTS + STEPS_TO_HEAL {
            self.step += 1;
            self.cluster.now = self.cluster.now + READ_INTERVAL;
            if self.step < STEPS_WITH_FAULTS && self.dice.below(12) == 0 {
                self.inject_fault();
            } else if self.step == STEPS_WITH_FAULTS {
                self.heal();
            }

            self.lead();
            for node in Vec::from_iter(self.hosts.keys().cloned()) {
                self.run_daemon(&node);
                self.write(&node);
            }
            self.check()?;

            let is_settled =
                self.pair().phase == SyncPhase::Synchronous && self.in_flight.is_empty();
            if self.step > STEPS_WITH_FAULTS + 20
                && is_settled
                && self.acknowledged.contains(&self.step)
            {
                return Ok(self.primaries.len());
            }
        }
        Err(format!("it does not heal: {:#?}", self.pair()))
    }

    fn pair(&self) -> &SyncPair {
        self.cluster.state.sync_pair(&volume()).unwrap()
    }

    fn check(&self) -> Result<(), String> {
        let mut holders = self.cluster.state.holders(&"shop".into(), VOLUME);
        let log = BTreeSet::from_iter(self.hosts[holders.next().unwrap()].log.iter().copied());

        match self.acknowledged.difference(&log).next() {
            Some(lost) => Err(format!("commit {lost} is missing at step {}", self.step)),
            None => Ok(()),
        }
    }

    fn inject_fault(&mut self) {
        let nodes = Vec::from_iter(self.hosts.keys().cloned());
        let node = nodes[self.dice.below(nodes.len())].clone();
        let host = self.hosts.get_mut(&node).unwrap();

        match self.dice.below(14) {
            0 => host.is_daemon_down = true,
            fault @ (1 | 2) => {
                host.is_daemon_down |= fault == 1;
                host.server
                    .iter_mut()
                    .for_each(|server| server.has_exited = true);
            }
            3 | 4 => drop(self.isolated.insert(node)),
            5 => self.is_mesh_down = true,
            6 => drop(self.cluster.apply(restart("db"))),
            7 => {
                let step = plan_move(&self.cluster.state, &wanted("db"));
                drop(step.map(|step| self.cluster.apply(Command::VolumeCopies(step))));
            }
            _ => self.heal(),
        }
    }

    fn heal(&mut self) {
        self.isolated.clear();
        self.is_mesh_down = false;

        for host in self.hosts.values_mut().filter(|host| host.is_daemon_down) {
            *host = Host {
                server: host.server.take(),
                log: std::mem::take(&mut host.log),
                ..Host::default()
            };
        }
    }

    /// Commits some of the reports, notices some of the faults, and plans.
    fn lead(&mut self) {
        for command in std::mem::take(&mut self.in_flight) {
            match self.dice.below(20) {
                0 => {}
                1..=6 if self.step < STEPS_WITH_FAULTS => self.in_flight.push(command),
                _ => drop(self.cluster.apply(command)),
            }
        }

        for (node, host) in &self.hosts {
            let is_silent = host.is_daemon_down || self.isolated.contains(node);
            let condition = if is_silent {
                NodeCondition::Unreachable
            } else {
                NodeCondition::Reachable
            };
            let (node, index) = (node.clone(), self.cluster.state.index);
            let known = &self.cluster.state.nodes[&node];

            if known.condition != condition && self.dice.below(4) == 0 {
                self.cluster
                    .must(Command::NodeCondition { node, condition });
            } else if known.returned.is_some() && !is_silent {
                self.cluster.must(Command::Swept { node, index });
            }
        }

        // Any command makes the deadlines of a pair take effect.
        self.cluster.must(Command::BackupBegun);
        self.cluster.schedule();
        self.primaries.extend(
            self.cluster
                .state
                .replicas()
                .map(|replica| replica.id.clone()),
        );
    }

    fn send(&mut self, node: &NodeName, command: Command) {
        if !self.isolated.contains(node) {
            self.in_flight.push(command);
        }
    }

    fn report(&mut self, node: &NodeName, event: CopyEvent) {
        let step = CopyStep::Report {
            node: node.clone(),
            deployment: "shop".into(),
            event,
        };
        self.send(node, Command::VolumeCopies(step));
    }

    fn run_daemon(&mut self, node: &NodeName) {
        let host = self.hosts.get_mut(node).unwrap();
        if host.is_daemon_down {
            return;
        }
        if !self.isolated.contains(node) && self.dice.below(3) < 2 {
            host.view = self.cluster.state.clone();
        }
        let view = host.view.clone();
        if view.cluster.is_none() {
            return;
        }

        let wanted = desired(&view, node);
        host.server.take_if(|server| {
            wanted.get(&server.id).is_none_or(|own| {
                own.replica.phase == Phase::Stopping || own.replica.generation != server.generation
            })
        });
        if view.instance(&"shop".into(), VOLUME, node) == Some(InstanceState::Moved) {
            host.log.clear();
            self.report(
                node,
                CopyEvent::MovedRemoved {
                    volume: VOLUME.to_owned(),
                },
            );
        }

        for own in wanted.values() {
            self.run_container(node, own);
        }
        for member in members(&view, node) {
            let pair = view.sync_pair(&volume()).unwrap();
            let server = self.hosts[node].server.as_ref();
            if server.is_some_and(|server| server.id == member.replica && !server.has_exited)
                && let Some(event) = self.operate(node, &view, &member)
            {
                self.report(
                    node,
                    CopyEvent::Sync {
                        volume: VOLUME.to_owned(),
                        attempt: pair.attempt,
                        event,
                    },
                );
            }
        }
    }

    fn run_container(&mut self, node: &NodeName, own: &DesiredReplica) {
        let replica = &own.replica;
        let host = self.hosts.get_mut(node).unwrap();

        if host.server.is_none() && replica.phase == Phase::Active && restarts::is_ready(own) {
            let follows = own.as_standby().map(|(_, pair)| {
                (
                    pair.primary.as_ref().unwrap().node.clone(),
                    pair.application_name(),
                )
            });
            host.server = Some(Server {
                id: replica.id.clone(),
                generation: replica.generation,
                has_data: follows.is_none(),
                follows,
                ..Server::default()
            });
        }

        let state = match host
            .server
            .as_ref()
            .filter(|server| server.id == replica.id)
        {
            Some(server) if server.has_exited => ReplicaState::Failed,
            Some(_) => ReplicaState::Running,
            None if replica.phase == Phase::Stopping => ReplicaState::Stopped,
            None => return,
        };
        let mut seen = seen(replica, state);
        seen.observation.replacement = replacement::fetched(&own.deployment, replica);
        if seen.observation != replica.observed {
            self.send(
                node,
                Command::Observe {
                    node: node.clone(),
                    observations: vec![seen],
                },
            );
        }
    }

    /// Does the work of the pair driver, and returns its report.
    fn operate(
        &mut self,
        node: &NodeName,
        view: &ClusterState,
        member: &PairMember,
    ) -> Option<SyncEvent> {
        let pair = view.sync_pair(&volume()).unwrap();
        let name = pair.application_name();
        let now = Duration::from_millis(self.cluster.now.0);
        let standby = self
            .standby_of(node, &name)
            .map(|standby| self.hosts[&standby].log.len() as u64);
        let is_streaming = self
            .hosts
            .keys()
            .any(|primary| self.standby_of(primary, &name).as_ref() == Some(node));

        let host = self.hosts.get_mut(node).unwrap();
        let server = host.server.as_mut().filter(|server| server.has_data)?;
        let position = host.log.len() as u64;
        let step = if member.role == PairRole::Standby {
            let reading = StandbyReading {
                is_promoted: server.follows.is_none(),
                is_streaming,
                replayed: position,
            };
            host.standby.next(view, member, reading, now)
        } else {
            server.waits_for = pair.is_awaited().then_some(name);
            if host.primary.0 != pair.attempt {
                host.primary = (pair.attempt, PrimaryWatch::default());
            }
            if pair.phase == SyncPhase::Preparing {
                return Some(SyncEvent::Prepared(StandbyLogin::default()));
            }

            let reading = PrimaryReading {
                system: 1,
                is_waiting: server.waits_for.is_some(),
                flushed: position,
                is_flushing: false,
                standby: standby.map(|flushed| StandbyProgress {
                    flushed,
                    replayed: flushed,
                }),
                kept_bytes: 0,
                free_bytes: u64::MAX,
            };
            host.primary.1.next(view, pair, Some(reading), true, now)
        };

        match step {
            PairStep::Wait => {}
            PairStep::Checkpoint => host.primary.1.after_checkpoint(pair.phase),
            PairStep::Promote => server.follows = None,
            PairStep::Report(event) => return Some(event),
        }
        None
    }

    /// Returns the node of the standby with this name, if it is connected to the server of `node`.
    fn standby_of(&self, node: &NodeName, name: &str) -> Option<NodeName> {
        let runs = |node: &NodeName| {
            let server = self.hosts[node].server.as_ref();
            server.filter(|server| {
                !server.has_exited && !self.isolated.contains(node) && !self.is_mesh_down
            })
        };
        runs(node).filter(|primary| primary.follows.is_none())?;

        let follows = Some((node.clone(), name.to_owned()));
        self.hosts
            .keys()
            .find(|other| runs(other).is_some_and(|server| server.follows == follows))
            .cloned()
    }

    /// Commits a row on a node's server, and sends its log to the standbys.
    fn write(&mut self, node: &NodeName) {
        let host = self.hosts.get_mut(node).unwrap();
        let Some(server) = host.server.clone().filter(|server| !server.has_exited) else {
            return;
        };

        // A standby that no commit waits for lags behind.
        if let Some((primary, name)) = &server.follows {
            if self.standby_of(primary, name).is_some() && self.dice.below(2) == 0 {
                self.replicate(primary, node);
            }
            return;
        }
        if !self.primaries.contains(&server.id) {
            return;
        }

        // Two servers that acknowledge in one step have different rows.
        let row = if self.acknowledged.contains(&self.step) {
            u64::MAX - self.step
        } else {
            self.step
        };
        host.log.push(row);

        let standby = server
            .waits_for
            .as_ref()
            .and_then(|name| self.standby_of(node, name));
        if let Some(standby) = &standby {
            self.replicate(node, standby);
        }
        if server.waits_for.is_none() || standby.is_some() || !self.is_fenced {
            self.acknowledged.insert(row);
        }
    }

    fn replicate(&mut self, primary: &NodeName, standby: &NodeName) {
        let log = self.hosts[primary].log.clone();
        let host = self.hosts.get_mut(standby).unwrap();

        host.log = log;
        host.server.as_mut().unwrap().has_data = true;
    }
}

/// `JACO_SIM_SEEDS` sets the number of runs.
#[test]
fn no_acknowledged_commit_is_lost_and_the_pair_heals() {
    let seeds = std::env::var("JACO_SIM_SEEDS").map_or(8, |seeds| seeds.parse().unwrap());
    let mut primaries = 0;

    for seed in 0..seeds {
        let outcome = World::new(seed, true).run();
        primaries += outcome.unwrap_or_else(|fault| panic!("seed {seed}: {fault}")) as u64;
    }
    assert!(primaries > 2 * seeds, "the faults cause too few takeovers");
}

#[test]
fn primary_that_does_not_wait_loses_commits() {
    let mut faults = (0..20).filter_map(|seed| World::new(seed, false).run().err());

    assert!(faults.any(|fault| fault.contains("is missing")));
}
