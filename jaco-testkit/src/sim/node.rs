//! A simulated node: its log, state, daemon and engine.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::cluster::command::Step;
use jaco_core::cluster::{ClusterState, Command, Entry, Proposal, apply};
use jaco_core::id::{Identity, NodeName};
use jaco_core::node::containers;
use jaco_core::node::containers::blobs::StoredContent;
use jaco_core::node::containers::report::{self, LocalReportInputs};
use jaco_core::node::containers::unnamed_volumes::UnnamedVolumes;
use jaco_core::scheduler::{Planner, barrier, decide};
use jaco_core::time::Timestamp;

use super::clock::HostClock;
use super::engine::{Engine, Host, StepContext};
use super::raft::Raft;
use super::rule::{Broken, check_floor, hold};
use crate::builders::{capacity, node_report};

/// The number of steps after which a report without effect is sent again.
const REPORT_INTERVAL: u64 = 6;

/// Each node reapplies one in this many entries itself, to check determinism.
const COMPARED: usize = 8;

/// The state after each committed entry, as computed by the first node that applied it.
#[derive(Debug, Default)]
pub struct Ledger {
    /// The state after the compacted entries, from which a daemon starts.
    start: ClusterState,
    after: Vec<(Arc<Proposal>, ClusterState)>,
}

impl Ledger {
    /// Returns the states after the first `seen` ones, in order.
    pub fn states_after(&self, seen: usize) -> impl Iterator<Item = &ClusterState> {
        let known = self.after.iter().skip(seen - self.forgotten());
        known.map(|(_, state)| state)
    }

    /// Compacts the history up to a state that every node has.
    pub fn start_from(&mut self, state: ClusterState) {
        self.start = state;
        self.after.clear();
    }

    /// Returns the number of compacted entries.
    pub fn forgotten(&self) -> usize {
        usize::try_from(self.start.index).unwrap_or(usize::MAX)
    }

    fn get(&self, i: usize) -> Option<&(Arc<Proposal>, ClusterState)> {
        self.after.get(i - self.forgotten())
    }
}

/// One node of the simulation.
#[derive(Clone, Debug)]
pub struct SimNode {
    pub name: NodeName,
    pub up: bool,
    pub raft: Raft,
    /// The state after the entries that this node has applied.
    pub state: ClusterState,
    pub engine: Engine,
    /// False while the engine is down.
    pub engine_up: bool,
    pub clock: HostClock,
    /// If true, the next write stops the daemon, which stays down until there is space.
    pub is_disk_full: bool,
    /// The blobs on disk, by hash.
    pub contents: BTreeMap<String, StoredContent>,
    /// The unnamed volumes on disk.
    pub unnamed: UnnamedVolumes,
    /// The number of log entries that the invariants have checked.
    pub checked: usize,
    number: usize,
    planner: Planner,
    local: LocalReportInputs,
    reported_at: u64,
    beat_at: u64,
}

impl SimNode {
    /// Creates node `n<number>` with the cluster's initial log.
    pub fn new(number: usize, raft: Raft) -> Self {
        Self {
            name: NodeName::new(format!("n{number}")),
            number,
            up: true,
            raft,
            state: ClusterState::default(),
            engine: Engine::default(),
            engine_up: true,
            clock: HostClock::default(),
            is_disk_full: false,
            contents: BTreeMap::new(),
            unnamed: UnnamedVolumes::default(),
            checked: 0,
            planner: Planner::default(),
            local: LocalReportInputs::default(),
            reported_at: 0,
            beat_at: 0,
        }
    }

    /// Applies the committed entries, and returns true if there were any.
    ///
    /// # Errors
    ///
    /// Fails if a scheduler step goes below the minimum of running replicas, or if this node
    /// computes a different state than the first one.
    pub fn apply_committed(&mut self, ledger: &mut Ledger) -> Result<bool, Broken> {
        let applied = usize::try_from(self.state.index).unwrap_or(usize::MAX);
        for i in applied..self.raft.commit {
            let entry = &self.raft.log[i].proposal;
            let known = ledger.get(i);
            // The log check ensures that all nodes have the same entries. Each node applies some of
            // them itself for comparison, and copies the other states.
            let own = (i + self.number).is_multiple_of(COMPARED);
            match known.filter(|(known, _)| !own && Arc::ptr_eq(known, entry)) {
                Some((_, state)) => self.state = state.clone(),
                None => self.apply(i)?,
            }
            match ledger.get(i) {
                Some((known, state)) if own && Arc::ptr_eq(known, &self.raft.log[i].proposal) => {
                    let (name, index) = (&self.name, state.index);
                    let alike = *state == self.state;
                    hold!(alike, "{name} has a different state at index {index}");
                }
                Some(_) => {}
                None => {
                    let entry = Arc::clone(&self.raft.log[i].proposal);
                    ledger.after.push((entry, self.state.clone()));
                }
            }
        }
        Ok(applied < self.raft.commit)
    }

    fn apply(&mut self, i: usize) -> Result<(), Broken> {
        let proposal = Proposal::clone(&self.raft.log[i].proposal);
        let index = i as u64 + 1;
        let before =
            matches!(proposal.command, Command::Schedule { .. }).then(|| self.state.clone());
        // Rejections go to the client; only the state matters here.
        let _ = apply(&mut self.state, &Entry { index, proposal });
        match before {
            Some(before) => check_floor(&before, &self.state),
            None => Ok(()),
        }
    }

    /// Returns the leader's next steps.
    pub fn plan(&mut self, now: Timestamp) -> Vec<Step> {
        decide(&mut self.planner, &self.state, now)
    }

    /// Runs one pass of the runtime driver, which starts and removes containers and reports them.
    pub fn look(&mut self, context: &mut StepContext<'_>) -> Option<Command> {
        if !self.engine_up {
            return None;
        }
        let mut host = Host {
            state: &self.state,
            local: &mut self.local,
            unnamed: &mut self.unnamed,
        };
        self.engine.advance(&mut host, context);
        if !self.up || self.state.cluster.is_none() {
            return None;
        }
        let desired = containers::desired(&self.state, &self.name);
        let observed: Vec<_> = self.engine.containers.values().cloned().collect();
        for action in containers::diff(&desired, &observed) {
            self.engine
                .begin(action, &desired, &mut self.local, context);
        }
        self.engine.fetch_ahead(&desired, &mut self.local, context);
        for volume in self.unnamed.obsolete(&self.state, &self.name) {
            self.unnamed.forget(&volume.engine_name);
        }
        self.local.unnamed = self.unnamed.by_replica();
        let by_replica = observed.into_iter().map(|c| (c.replica.clone(), c));
        self.local.containers = by_replica.collect();
        let refused = &mut self.local.refused;
        refused.retain(|replica, _| desired.contains_key(replica));
        let observations = report::changes(&desired, &self.local, context.now);
        if observations.is_empty() || context.step < self.reported_at + REPORT_INTERVAL {
            return None;
        }
        self.reported_at = context.step;
        let node = self.name.clone();
        Some(Command::Observe { node, observations })
    }

    /// Returns a report if the state lacks current facts about this node.
    pub fn heartbeat(&mut self, step: u64) -> Option<Command> {
        let known = self.state.nodes.get(&self.name).filter(|_| self.up)?;
        let mut report = node_report(self.name.as_str(), capacity());
        report.engine = report.engine.filter(|_| self.engine_up);
        if known.report.as_ref() == Some(&report) || step < self.beat_at + REPORT_INTERVAL {
            return None;
        }
        self.beat_at = step;
        let (node, report) = (self.name.clone(), Box::new(report));
        Some(Command::NodeReport { node, report })
    }

    /// Returns the confirmation that this node serves the routes of its state, if one is due.
    pub fn publish(&self) -> Option<Command> {
        let index = barrier::awaited_index(&self.state, &self.name).filter(|_| self.up)?;
        let node = self.name.clone();
        Some(Command::Published {
            node,
            index,
            in_use: Default::default(),
        })
    }

    /// Returns the report of a returning node once it has removed its stale containers.
    pub fn sweep(&self) -> Option<Command> {
        if !self.up || !self.engine_up {
            return None;
        }
        let desired = containers::desired(&self.state, &self.name);
        let observed: Vec<_> = self.engine.containers.values().cloned().collect();
        let index = containers::cleanup_report_index(&self.state, &self.name, &desired, &observed)?;
        let node = self.name.clone();
        Some(Command::Swept { node, index })
    }

    /// Stores a blob if the node is able to.
    pub fn keep(&mut self, hash: &str, now: Timestamp) {
        if self.up && !self.is_disk_full {
            let held = StoredContent {
                size: 1,
                since: now,
            };
            self.contents.insert(hash.to_owned(), held);
        }
    }

    /// Simulates an engine crash.
    pub fn stop_engine(&mut self, now: Timestamp, random: &mut crate::soak::Random) {
        self.engine_up = false;
        self.local.work.clear();
        self.engine.stop(now, random);
    }

    /// Restarts the engine after a crash.
    pub fn start_engine(&mut self) {
        self.engine_up = true;
    }

    /// Crashes the daemon. Its disk and containers are unaffected.
    pub fn crash(&mut self, random: &mut crate::soak::Random) {
        self.up = false;
        self.raft = std::mem::take(&mut self.raft).restarted(self.number - 1);
        self.planner = Planner::default();
        self.local = LocalReportInputs::default();
        self.engine.abandoned(random);
    }

    /// Restarts the daemon, which replays its log up to the last known commit index.
    pub fn restart(&mut self, step: u64, members: usize, ledger: &Ledger) {
        self.up = true;
        self.clock.restart(step);
        self.raft.heard = (0..members).map(|other| (other, step)).collect();
        self.local = LocalReportInputs::default();
        self.state = ledger.start.clone();
        self.checked = ledger.forgotten();
    }
}

/// Builds a proposal whose author is the system.
pub fn system(at: jaco_core::time::Timestamp, command: Command) -> Proposal {
    let identity = Identity::new("system");
    Proposal {
        at,
        identity,
        author: None,
        command,
    }
}
