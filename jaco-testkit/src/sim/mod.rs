//! A deterministic, single-threaded simulation of a cluster with faults.
//!
//! Each node runs the real `apply` and the real node derivations, and the leader runs the real
//! `plan`. The log, the network and the engines are models. Hosts join and leave the cluster, but
//! all of them always replicate the log and can lead. A step is 200 ms. The invariants are checked
//! after every step, and once the faults end, the cluster must converge to the declared state.

pub mod clock;
mod data;
mod days;
pub mod engine;
mod faults;
pub mod invariants;
pub mod node;
mod notes;
pub mod raft;
mod rule;
mod rules;
mod simulation;
mod workload;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::members::{self, CaughtUp, MembershipAction};
use jaco_core::id::MemberId;
use jaco_core::ports::consensus::{ConsensusStatus, Follower};

use self::clock::STEP_MILLIS;
use self::engine::{CALM_ENGINE, ROUGH_ENGINE, StepContext};
use self::invariants::shortcomings;
use self::node::system;
use self::raft::{Id, Message};
use self::rule::Broken;
use self::simulation::Simulation;
use self::writer::ask_ca;

pub use self::days::{Days, days};

/// The number of steps with faults.
const CHAOS: u64 = 300;
/// The number of steps allowed for convergence: ten minutes, because an address cools down for one.
const CALM: u64 = 3_000;
/// The interval at which an operator reapplies paused deployments: one minute, in steps.
const RETRY_INTERVAL: u64 = 300;
const UNREACHABLE_AFTER: Duration = Duration::from_secs(5);

/// The statistics of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    pub entries: usize,
    pub steps: u64,
    /// A prefix of the SHA-256 of the final state, which all nodes share.
    pub state: u64,
}

/// Runs the simulation for one seed.
///
/// # Errors
///
/// Returns the violated invariant and its step.
pub fn run(seed: u64) -> Result<Run, Broken> {
    let mut simulation = Simulation::new(seed);
    simulation.disturb_until(CHAOS)?;
    simulation.calm()?;
    simulation.converge()?;
    Ok(Run {
        entries: simulation.witness.committed(),
        steps: simulation.step,
        state: simulation.fingerprint(),
    })
}

impl Simulation {
    /// Runs with faults until step `end`.
    fn disturb_until(&mut self, end: u64) -> Result<(), Broken> {
        while self.step < end {
            self.disturb();
            self.tick()?;
        }
        Ok(())
    }

    /// Runs without faults until the cluster has converged.
    fn converge(&mut self) -> Result<(), Broken> {
        let end = self.step + CALM;
        while self.step < end {
            if self.step.is_multiple_of(RETRY_INTERVAL) {
                self.try_again();
                self.accept_losses();
            }
            self.tick()?;
            let looks = self.step.is_multiple_of(10) && !self.writer.is_waiting;
            if looks && shortcomings(&self.nodes).is_empty() {
                return Ok(());
            }
        }
        let missing = shortcomings(&self.nodes).join("; ");
        Err(format!("does not converge in {CALM} steps: {missing}"))
    }

    /// Advances every node by one step, then checks the invariants.
    pub(super) fn tick(&mut self) -> Result<(), Broken> {
        self.step += 1;
        self.write()?;
        self.deliver();
        self.elect();
        for id in 0..self.nodes.len() {
            let has_changed = self.nodes[id].apply_committed(&mut self.ledger)?;
            // Drivers wake on a state change, and periodically.
            let wakes = has_changed || self.step % 3 == id as u64 % 3;
            if wakes {
                self.look(id);
            }
            if self.nodes[id].up && self.step.is_multiple_of(10) {
                self.keep_contents(id);
            }
            self.lead(id, wakes);
        }
        self.witness
            .check(&self.nodes, &self.ledger, clock::truth(self.step))
            .map_err(|broken| format!("step {}: {broken}", self.step))?;
        for node in &mut self.nodes {
            node.checked = node.raft.commit;
        }
        Ok(())
    }

    fn deliver(&mut self) {
        let later = self.network.queue.split_off(&(self.step + 1));
        let due = std::mem::replace(&mut self.network.queue, later);
        for (from, to, message) in due.into_values().flatten() {
            if !self.nodes[to].up || !self.network.connects(from, to) {
                continue;
            }
            if self.nodes[to].is_disk_full && message.has_entries() {
                // The node crashes before it acknowledges the entries.
                self.nodes[to].crash(&mut self.random);
                continue;
            }
            let (step, members) = (self.step, self.nodes.len());
            let raft = &mut self.nodes[to].raft;
            match message {
                Message::Propose(command) => {
                    if raft.leads(to) {
                        self.append(to, *command);
                    }
                }
                Message::Answer { term, held } => raft.answered(from, term, held, step, members),
                append => {
                    if let Some(answer) = raft.follow(from, append) {
                        self.send(to, from, answer);
                    }
                }
            }
        }
    }

    /// Starts a new term if no majority has a leader. The winner has the newest log of some
    /// majority.
    fn elect(&mut self) {
        let candidate = self.random.below(self.nodes.len());
        let node = &self.nodes[candidate];
        let may = node.up && !node.is_disk_full && !self.hears_a_leader(candidate);
        if !may || self.random.below(4) > 0 {
            return;
        }
        let fresh = self.nodes[candidate].raft.freshness();
        let votes = |voter: &Id| {
            self.nodes[*voter].up
                && !self.nodes[*voter].is_disk_full
                && self.network.connects(candidate, *voter)
                && self.nodes[*voter].raft.freshness() <= fresh
                && (*voter == candidate || !self.hears_a_leader(*voter))
        };
        let voters: Vec<Id> = (0..self.nodes.len()).filter(votes).collect();
        if voters.len() * 2 <= self.nodes.len() {
            return;
        }
        let terms = voters.iter().map(|voter| self.nodes[*voter].raft.term);
        let term = terms.max().unwrap_or(0) + 1;
        for voter in voters {
            self.nodes[voter].raft.vote(term, candidate);
        }
        self.caught_up = CaughtUp::default();
        let others = (0..self.nodes.len()).filter(|id| *id != candidate);
        let step = self.step;
        self.nodes[candidate].raft.heard = others.map(|id| (id, step)).collect();
        let at = self.now(candidate);
        let command = Command::Lead {
            node: self.nodes[candidate].name.clone(),
            term,
            ipam_pool: jaco_core::cluster::addresses::Pool::parse("10.244.0.0/16")
                .expect("a valid pool"),
            mesh_pool: jaco_core::cluster::mesh_pool::MeshPool::parse("10.240.0.0/16")
                .expect("a valid pool"),
            audit_retention: 100,
        };
        self.nodes[candidate].raft.append(system(at, command));
    }

    fn hears_a_leader(&self, id: Id) -> bool {
        let raft = &self.nodes[id].raft;
        raft.leader.is_some_and(|leader| {
            let other = &self.nodes[leader];
            other.up
                && self.network.connects(id, leader)
                && other.raft.leads(leader)
                && other.raft.term == raft.term
        })
    }

    /// Runs one pass of a node's runtime driver.
    fn look(&mut self, id: Id) {
        let troubles = if self.calm { CALM_ENGINE } else { ROUGH_ENGINE };
        let now = self.now(id);
        let mut context = StepContext {
            step: self.step,
            now,
            troubles,
            random: &mut self.random,
        };
        let seen = self.nodes[id].look(&mut context);
        let node = &mut self.nodes[id];
        let printed = [
            seen,
            node.heartbeat(self.step),
            node.publish(),
            node.sweep(),
        ];
        for command in printed.into_iter().flatten() {
            if let Some(leader) = self.nodes[id].raft.leader {
                self.send(id, leader, Message::Propose(Box::new(command)));
            }
        }
    }

    /// Runs one step of a leader: replication, failure detection and planning.
    fn lead(&mut self, id: Id, plans: bool) {
        if !self.nodes[id].up || !self.nodes[id].raft.leads(id) {
            return;
        }
        for other in (0..self.nodes.len()).filter(|other| *other != id) {
            let message = self.nodes[id].raft.message_to(other);
            self.send(id, other, message);
        }
        let node = &self.nodes[id];
        // The scheduler waits for its previous entry, unless that wait timed out.
        let waits = node.raft.commit < node.raft.log.len() && self.random.below(4) > 0;
        if !plans || waits || node.state.led_term != node.raft.term {
            return;
        }
        let now = self.now(id);
        let status = self.status(id);
        self.caught_up.update(&status, now);
        let actions = members::plan(
            &self.nodes[id].state,
            &status,
            &self.caught_up,
            UNREACHABLE_AFTER,
            now,
        );
        let conditions = actions.into_iter().filter_map(|action| match action {
            MembershipAction::SetCondition { node, condition } => {
                Some(Command::NodeCondition { node, condition })
            }
            _ => None,
        });
        let mut commands: Vec<Command> = conditions.collect();
        commands.extend(ask_ca(&self.nodes[id].state, now));
        let steps = self.nodes[id].plan(now);
        if !steps.is_empty() {
            let after = self.nodes[id].state.index;
            let plan = Command::Schedule { after, steps };
            // A plan can arrive twice, or late at the next leader.
            if self.random.below(4) == 0 {
                let other = self.random.below(self.nodes.len());
                self.send(id, other, Message::Propose(Box::new(plan.clone())));
            }
            commands.push(plan);
        }
        for command in commands {
            if !self.append(id, command) {
                return;
            }
        }
    }

    fn status(&self, id: Id) -> ConsensusStatus {
        let (raft, state) = (&self.nodes[id].raft, &self.nodes[id].state);
        let member = |other: Id| {
            let node = state.nodes.get(&self.nodes[other].name)?;
            Some((other, node.member))
        };
        let members: BTreeMap<Id, MemberId> = (0..self.nodes.len()).filter_map(member).collect();
        let others = members.iter().filter(|(other, _)| **other != id);
        let follower = |(other, member): (&Id, &MemberId)| {
            let heard = raft.heard.get(other).copied().unwrap_or(0);
            let silent_for = Duration::from_millis((self.step - heard) * STEP_MILLIS);
            let lag = raft.lag(*other);
            (*member, Follower { lag, silent_for })
        };
        let me = members.get(&id).copied().unwrap_or(0);
        ConsensusStatus {
            me,
            leader: Some(me),
            term: raft.term,
            applied: state.index,
            voters: members.values().copied().collect(),
            learners: BTreeSet::new(),
            followers: others.map(follower).collect(),
        }
    }
}
