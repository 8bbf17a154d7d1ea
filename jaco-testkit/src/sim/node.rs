//! One simulated node: a log, a state, a daemon that is up or not, and an engine.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::cluster::command::Step;
use jaco_core::cluster::{ClusterState, Command, Entry, Proposal, apply};
use jaco_core::id::{Identity, NodeName};
use jaco_core::node::containers;
use jaco_core::node::contents::StoredContent;
use jaco_core::node::report::{self, LocalReportInputs};
use jaco_core::node::unnamed_volumes::UnnamedVolumes;
use jaco_core::scheduler::{Planner, barrier, decide};
use jaco_core::time::Timestamp;

use super::clock::HostClock;
use super::engine::{Engine, Host, Moment};
use super::raft::Raft;
use super::rule::{Broken, check_floor, hold};
use crate::builders::{capacity, node_report};

/// Reports wait this long for their effect before they are made again.
const REPORT_INTERVAL: u64 = 6;

/// One entry in so many is applied by a node itself although another one has.
const COMPARED: usize = 8;

/// The state after each committed entry, by the first node that applied it.
#[derive(Debug, Default)]
pub struct Ledger {
    /// What the entries that are forgotten came to: where a daemon starts.
    start: ClusterState,
    after: Vec<(Arc<Proposal>, ClusterState)>,
}

impl Ledger {
    /// The states after the first `seen` ones, in order.
    pub fn states_after(&self, seen: usize) -> impl Iterator<Item = &ClusterState> {
        let known = self.after.iter().skip(seen - self.forgotten());
        known.map(|(_, state)| state)
    }

    /// Forgets what led to a state that every node has.
    pub fn start_from(&mut self, state: ClusterState) {
        self.start = state;
        self.after.clear();
    }

    /// How many entries are forgotten.
    pub fn forgotten(&self) -> usize {
        usize::try_from(self.start.index).unwrap_or(usize::MAX)
    }

    fn get(&self, i: usize) -> Option<&(Arc<Proposal>, ClusterState)> {
        self.after.get(i - self.forgotten())
    }
}

/// A node.
#[derive(Clone, Debug)]
pub struct SimNode {
    pub name: NodeName,
    pub up: bool,
    pub raft: Raft,
    /// What its log has made of the state.
    pub state: ClusterState,
    pub engine: Engine,
    /// False while no engine answers.
    pub engine_up: bool,
    pub clock: HostClock,
    /// What is to be written ends the daemon, which stays down until there is room.
    pub is_disk_full: bool,
    /// On disk: contents of deployments, by hash.
    pub contents: BTreeMap<String, StoredContent>,
    /// On disk: its unnamed volumes.
    pub unnamed: UnnamedVolumes,
    /// How much of its log the invariants have seen.
    pub checked: usize,
    number: usize,
    planner: Planner,
    local: LocalReportInputs,
    reported_at: u64,
    beat_at: u64,
}

impl SimNode {
    /// Node `n<number>`, with a log that everyone has.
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

    /// Applies what is committed. True when there was anything.
    ///
    /// # Errors
    /// With the floor that a step of the scheduler went below, or the index at which this node
    /// comes to another state than the first that applied it.
    pub fn apply_committed(&mut self, ledger: &mut Ledger) -> Result<bool, Broken> {
        let applied = usize::try_from(self.state.index).unwrap_or(usize::MAX);
        for i in applied..self.raft.commit {
            let entry = &self.raft.log[i].proposal;
            let known = ledger.get(i);
            // All have the same entries, or the check of the log tells. Each node applies some of
            // them itself, to compare; the rest it takes from the first that did.
            let own = (i + self.number).is_multiple_of(COMPARED);
            match known.filter(|(known, _)| !own && Arc::ptr_eq(known, entry)) {
                Some((_, state)) => self.state = state.clone(),
                None => self.apply(i)?,
            }
            match ledger.get(i) {
                Some((known, state)) if own && Arc::ptr_eq(known, &self.raft.log[i].proposal) => {
                    let (name, index) = (&self.name, state.index);
                    let alike = *state == self.state;
                    hold!(alike, "{name} has another state at index {index}");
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
        // A refusal is an answer to the client; the state is what counts here.
        let _ = apply(&mut self.state, &Entry { index, proposal });
        match before {
            Some(before) => check_floor(&before, &self.state),
            None => Ok(()),
        }
    }

    /// What a leader plans next.
    pub fn plan(&mut self, now: Timestamp) -> Vec<Step> {
        decide(&mut self.planner, &self.state, now)
    }

    /// One look of the runtime driver: start, remove, report.
    pub fn look(&mut self, moment: &mut Moment<'_>) -> Option<Command> {
        if !self.engine_up {
            return None;
        }
        let mut host = Host {
            state: &self.state,
            local: &mut self.local,
            unnamed: &mut self.unnamed,
        };
        self.engine.advance(&mut host, moment);
        if !self.up || self.state.cluster.is_none() {
            return None;
        }
        let desired = containers::desired(&self.state, &self.name);
        let observed: Vec<_> = self.engine.containers.values().cloned().collect();
        for action in containers::diff(&desired, &observed) {
            self.engine.begin(action, &desired, &mut self.local, moment);
        }
        self.engine.fetch_ahead(&desired, &mut self.local, moment);
        for volume in self.unnamed.obsolete(&self.state, &self.name) {
            self.unnamed.forget(&volume.engine_name);
        }
        self.local.unnamed = self.unnamed.by_replica();
        let by_replica = observed.into_iter().map(|c| (c.replica.clone(), c));
        self.local.containers = by_replica.collect();
        let refused = &mut self.local.refused;
        refused.retain(|replica, _| desired.contains_key(replica));
        let observations = report::changes(&desired, &self.local, moment.now);
        if observations.is_empty() || moment.step < self.reported_at + REPORT_INTERVAL {
            return None;
        }
        self.reported_at = moment.step;
        let node = self.name.clone();
        Some(Command::Observe { node, observations })
    }

    /// What a member has to say of itself that the others do not know.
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

    /// What the node has to say of the routes that it serves, which are those of its state.
    pub fn publish(&self) -> Option<Command> {
        let index = barrier::awaited_index(&self.state, &self.name).filter(|_| self.up)?;
        let node = self.name.clone();
        Some(Command::Published {
            node,
            index,
            in_use: Default::default(),
        })
    }

    /// What a node that came back has to say once nothing old is left on it.
    pub fn sweep(&self) -> Option<Command> {
        if !self.up || !self.engine_up {
            return None;
        }
        let desired = containers::desired(&self.state, &self.name);
        let observed: Vec<_> = self.engine.containers.values().cloned().collect();
        let index = containers::swept(&self.state, &self.name, &desired, &observed)?;
        let node = self.name.clone();
        Some(Command::Swept { node, index })
    }

    /// Takes in a content, if it can.
    pub fn keep(&mut self, hash: &str, now: Timestamp) {
        if self.up && !self.is_disk_full {
            let held = StoredContent {
                size: 1,
                since: now,
            };
            self.contents.insert(hash.to_owned(), held);
        }
    }

    /// The engine dies.
    pub fn stop_engine(&mut self, now: Timestamp, random: &mut crate::soak::Random) {
        self.engine_up = false;
        self.local.work.clear();
        self.engine.stop(now, random);
    }

    /// The engine is there again.
    pub fn start_engine(&mut self) {
        self.engine_up = true;
    }

    /// The daemon dies; disk and containers stay.
    pub fn crash(&mut self, random: &mut crate::soak::Random) {
        self.up = false;
        self.raft = std::mem::take(&mut self.raft).restarted(self.number - 1);
        self.planner = Planner::default();
        self.local = LocalReportInputs::default();
        self.engine.abandoned(random);
    }

    /// The daemon comes back and applies its log anew, as far as it knew that it is committed.
    pub fn restart(&mut self, step: u64, members: usize, ledger: &Ledger) {
        self.up = true;
        self.clock.restart(step);
        self.raft.heard = (0..members).map(|other| (other, step)).collect();
        self.local = LocalReportInputs::default();
        self.state = ledger.start.clone();
        self.checked = ledger.forgotten();
    }
}

/// A proposal of the system itself.
pub fn system(at: jaco_core::time::Timestamp, command: Command) -> Proposal {
    let identity = Identity::new("system");
    Proposal {
        at,
        identity,
        author: None,
        command,
    }
}
