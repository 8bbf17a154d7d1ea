//! Injects faults and client requests into the simulation, and heals the faults at the end.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::rollout::{Rollout, RolloutStatus};
use jaco_core::cluster::volumes::VolumeId;

use super::clock::SKEWS;
use super::raft::Id;
use super::rule::Broken;
use super::simulation::Simulation;
use super::workload::Workload;
use crate::builders::new_node;

/// The number of steps within which a healthy cluster agrees on a leader.
const ELECTED_WITHIN: u64 = 50;

impl Simulation {
    /// Injects a fault or a request with some probability.
    pub(super) fn disturb(&mut self) {
        let id = self.random.below(self.nodes.len());
        match self.random.below(160) {
            0 if self.nodes[id].up => self.nodes[id].crash(&mut self.random),
            1..=3 if !self.nodes[id].up && !self.nodes[id].is_disk_full => self.restart(id),
            4 => self.isolate(id),
            5..=7 => self.network.apart.clear(),
            8..=14 => {
                let command = self.workload.declare(&mut self.random);
                self.propose(command);
            }
            15 | 16 => {
                let command = Workload::change(&mut self.random);
                self.propose(command);
            }
            17 | 18 => self.join_or_leave(id),
            19 => self.drain(id, true),
            20 | 21 => self.drain(id, false),
            22 => {
                let now = self.now(id);
                self.nodes[id].stop_engine(now, &mut self.random);
            }
            23..=25 => self.nodes[id].start_engine(),
            26 => self.skew(id),
            27 => self.nodes[id].engine.slowness = [1, 1, 3, 10, 40][self.random.below(5)],
            28 => self.nodes[id].is_disk_full = true,
            29..=31 => self.nodes[id].is_disk_full = false,
            32 | 33 => self.leap(),
            34 => self.accept_losses(),
            _ => {}
        }
    }

    /// Temporarily sets a leader's clock an hour ahead.
    fn leap(&mut self) {
        if let Some(leader) = self.some_leader() {
            self.nodes[leader].clock.leap(self.step);
        }
    }

    fn restart(&mut self, id: Id) {
        let (step, members) = (self.step, self.nodes.len());
        self.nodes[id].restart(step, members, &self.ledger);
    }

    fn isolate(&mut self, id: Id) {
        let others = (0..self.nodes.len()).filter(|other| *other != id);
        let pairs = others.map(|other| (id.min(other), id.max(other)));
        self.network.apart.extend(pairs);
    }

    fn skew(&mut self, id: Id) {
        let most = SKEWS[self.random.below(SKEWS.len())];
        let ahead = self.random.below(most) as u64;
        self.nodes[id].clock.ahead = Duration::from_millis(ahead);
    }

    fn drain(&mut self, id: Id, drain: bool) {
        let node = self.nodes[id].name.clone();
        self.propose(Command::NodeDrain { node, drain });
    }

    /// Joins a host that is not a member, or removes a member, by force if it has data.
    fn join_or_leave(&mut self, id: Id) {
        let name = self.nodes[id].name.clone();
        let newest = self.nodes.iter().max_by_key(|node| node.state.index);
        let is_member = newest.is_some_and(|node| node.state.nodes.contains_key(&name));
        if is_member {
            let (node, force) = (name, true);
            self.propose(Command::NodeRemove {
                node,
                force,
                is_compromised: false,
            });
            return;
        }
        self.tokens += 1;
        let hash = format!("token-{}", self.tokens);
        let ttl = Duration::from_secs(60);
        self.propose(Command::JoinTokenIssue {
            hash: hash.clone(),
            node: None,
            sans: Vec::new(),
            ttl,
        });
        self.propose(Command::NodeJoin {
            token_hash: hash,
            node: new_node(name.as_str()),
        });
    }

    /// Sends a client's command to a leader, which can be a stale one.
    fn propose(&mut self, command: Command) {
        if let Some(leader) = self.some_leader() {
            self.append(leader, command);
        }
    }

    /// Reapplies deployments that are paused because they have no healthy revision to return to.
    pub(super) fn try_again(&mut self) {
        let states = self.nodes.iter().map(|node| &node.state);
        let newest = states.max_by_key(|state| state.index);
        let deployments = newest
            .into_iter()
            .flat_map(|state| state.deployments.values());
        let waits =
            |rollout: &Rollout| rollout.status == RolloutStatus::Paused && rollout.from == 0;
        let waiting = deployments.filter(|d| !d.deleting && d.rollouts.values().any(waits));
        let again = waiting.map(|deployment| Command::Apply {
            bundle: Arc::clone(&deployment.revision().bundle),
            spec: Arc::clone(deployment.spec()),
            privileged: false,
        });
        for command in again.collect::<Vec<_>>() {
            self.propose(command);
        }
    }

    /// Accepts the loss of each volume of a removed node, as an operator would.
    pub(super) fn accept_losses(&mut self) {
        let states = self.nodes.iter().map(|node| &node.state);
        let Some(state) = states.max_by_key(|state| state.index) else {
            return;
        };

        let mut commands = Vec::new();
        for (deployment, records) in &state.volume_copies.records {
            let lost = records
                .iter()
                .filter(|(_, record)| record.lost_with.is_some());
            for (volume, _) in lost {
                let Some(node) = state.nodes.keys().next() else {
                    return;
                };
                let id = VolumeId {
                    deployment: deployment.clone(),
                    volume: volume.clone(),
                    node: node.clone(),
                };
                commands.push(Command::VolumeHeld { id, is_held: false });
            }
        }

        for command in commands {
            self.propose(command);
        }
    }

    /// Heals all faults and reapplies every deployment, so that no replica stays failed.
    pub(super) fn calm(&mut self) -> Result<(), Broken> {
        self.calm = true;
        self.network.apart.clear();
        for id in 0..self.nodes.len() {
            self.nodes[id].is_disk_full = false;
            // Accept a permanent clock change now rather than in the middle of a later rollout.
            self.nodes[id].clock.restart(self.step);
            if !self.nodes[id].up {
                self.restart(id);
            }
            self.nodes[id].start_engine();
            self.nodes[id].engine.slowness = 1;
        }
        for _ in 0..ELECTED_WITHIN {
            self.tick()?;
        }
        for id in 0..self.nodes.len() {
            self.drain(id, false);
        }
        // Apply twice, because a port conflict can reject one deployment the first time.
        for _ in 0..2 {
            for command in self.workload.repeat() {
                self.propose(command);
            }
        }
        self.propose(Workload::restart_pinned());
        // None of the remaining work depends on the clock.
        self.leap();
        Ok(())
    }
}
