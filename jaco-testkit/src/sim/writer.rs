//! A client that writes revisions in sequence and retries each until it knows the outcome. Every
//! revision refers to a unique blob, which members store outside the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use jaco_core::certs::{self, CertAction, CertSettings};
use jaco_core::cluster::certs::{CertStep, Stage};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::node::containers::blobs::{is_safe, plan};
use jaco_core::time::Timestamp;

use super::notes::{hash, notes};
use super::raft::{Id, Message};
use super::rule::Broken;
use super::simulation::Simulation;
use crate::builders::bundle;

/// The maximum delay of a duplicated write, in steps.
const LATE: usize = 60;

impl Simulation {
    /// Runs one step of the client.
    pub(super) fn write(&mut self) -> Result<(), Broken> {
        if !self.writer.is_waiting {
            if !self.calm && self.random.below(20) == 0 {
                self.writer.number += 1;
                self.writer.is_waiting = true;
            }
            return Ok(());
        }
        let Some((leader, term, length)) = self.writer.taken else {
            self.send_write();
            return Ok(());
        };
        let node = &self.nodes[leader];
        let still_leads = node.up && node.raft.leads(leader) && node.raft.term == term;
        if still_leads && node.raft.commit < length {
            return Ok(());
        }
        self.writer.taken = None;
        // The response is sometimes lost, as when the leader crashes, and the write is then
        // retried.
        if still_leads && (self.calm || self.random.below(3) > 0) {
            self.writer.is_waiting = false;
            return self.witness.check_written(&hash(self.writer.number));
        }
        Ok(())
    }

    /// Sends the write to a leader once a majority has its blob.
    fn send_write(&mut self) {
        let Some(leader) = self.some_leader() else {
            return;
        };
        let hash = hash(self.writer.number);
        for id in 0..self.nodes.len() {
            if self.network.connects(leader, id) && self.random.below(3) > 0 {
                let now = self.now(id);
                self.nodes[id].keep(&hash, now);
            }
        }
        let members: BTreeSet<u64> = (0..self.nodes.len() as u64).collect();
        let has = |id: &u64| self.nodes[*id as usize].contents.contains_key(&hash);
        let having = members.iter().copied().filter(has).collect();
        if !is_safe(&members, &having) {
            return;
        }
        let command = Command::Once {
            trace: None,
            id: hash.clone(),
            command: Box::new(Command::Apply {
                bundle: Arc::new(bundle()),
                spec: Arc::new(notes(&hash)),
                privileged: false,
            }),
        };
        if !self.calm && self.random.below(3) == 0 {
            let step = self.step + 1 + self.random.below(LATE) as u64;
            let copy = Message::Propose(Box::new(command.clone()));
            let queue = self.network.queue.entry(step).or_default();
            queue.push((leader, leader, copy));
        }
        if self.append(leader, command) {
            let raft = &self.nodes[leader].raft;
            self.writer.taken = Some((leader, raft.term, raft.log.len()));
        }
    }

    /// Carries out a node's blob plan, fetching missing blobs from any other member.
    pub(super) fn keep_contents(&mut self, id: Id) {
        let now = self.now(id);
        let plan = plan(&self.nodes[id].state, &self.nodes[id].contents, now);
        for hash in plan.drop {
            self.nodes[id].contents.remove(&hash);
        }
        for hash in plan.fetch {
            let mut others = self.nodes.iter().enumerate();
            let gives = others.any(|(other, node)| {
                node.up && node.contents.contains_key(&hash) && self.network.connects(id, other)
            });
            if gives {
                self.nodes[id].keep(&hash, now);
            }
        }
    }
}

/// Returns a leader's certificate commands. The CA rejects every order, so the back-off keeps
/// growing.
pub(super) fn ask_ca(state: &ClusterState, now: Timestamp) -> Vec<Command> {
    let settings = CertSettings::new(true, "https://ca.test/directory", "", true);
    let actions = certs::plan(state, &settings, &BTreeSet::new(), now);
    let answer = |action| match action {
        CertAction::Register { account, .. } => Some(Command::AcmeAccount {
            account,
            credentials_sealed: String::new(),
        }),
        CertAction::Order {
            domain,
            after,
            environment,
            ..
        } => Some(Command::Certificate {
            domain,
            after,
            step: CertStep::Failed {
                stage: Stage::Order,
                environment,
                reason: "refused".to_owned(),
                rate_limited: false,
                retry_at: None,
            },
        }),
        _ => None,
    };
    actions.into_iter().filter_map(answer).collect()
}
