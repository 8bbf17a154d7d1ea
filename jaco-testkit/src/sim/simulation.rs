//! The simulated cluster: its nodes, the network between them and the client that writes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::members::CaughtUp;
use jaco_core::hash::sha256_hex;
use jaco_core::time::Timestamp;

use super::invariants::Witness;
use super::node::{Ledger, SimNode, system};
use super::notes::Writer;
use super::raft::{Id, Logged, Message, Raft};
use super::workload::Workload;
use crate::builders::Cluster;
use crate::soak::Random;

pub(super) struct Simulation {
    pub(super) step: u64,
    pub(super) random: Random,
    pub(super) nodes: Vec<SimNode>,
    pub(super) network: Network,
    pub(super) witness: Witness,
    pub(super) ledger: Ledger,
    pub(super) caught_up: CaughtUp,
    pub(super) workload: Workload,
    pub(super) writer: Writer,
    /// The number of join tokens issued.
    pub(super) tokens: u32,
    pub(super) calm: bool,
}

/// The messages in flight and the blocked links.
#[derive(Default)]
pub(super) struct Network {
    pub(super) queue: BTreeMap<u64, Vec<(Id, Id, Message)>>,
    pub(super) apart: BTreeSet<(Id, Id)>,
}

impl Network {
    pub(super) fn connects(&self, a: Id, b: Id) -> bool {
        !self.apart.contains(&(a.min(b), a.max(b)))
    }
}

impl Simulation {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let members = [3, 5][random.below(2)];
        let formed = Cluster::of(members);
        let log = formed.log.into_iter().map(|entry| Logged {
            term: 0,
            proposal: Arc::new(entry.proposal),
        });
        let log: Vec<Logged> = log.collect();
        let raft = Raft::formed(log);
        // Some hosts replicate the log before they join as members.
        let hosts = members + random.below(3);
        let node = |number| SimNode::new(number, raft.clone());
        Self {
            step: 0,
            random,
            nodes: (1..=hosts).map(node).collect(),
            network: Network::default(),
            witness: Witness::default(),
            ledger: Ledger::default(),
            caught_up: CaughtUp::default(),
            workload: Workload::default(),
            writer: Writer::default(),
            tokens: 0,
            calm: false,
        }
    }

    /// Returns a prefix of the SHA-256 of a node's state.
    pub(super) fn fingerprint(&self) -> u64 {
        let json = serde_json::to_vec(&self.nodes[0].state).expect("a state is plain data");
        let start = &sha256_hex(&json)[..16];
        u64::from_str_radix(start, 16).expect("it is hexadecimal")
    }

    pub(super) fn now(&mut self, node: Id) -> Timestamp {
        self.nodes[node].clock.now(self.step)
    }

    /// Appends an entry on a leader, or stops the leader if its disk is full.
    pub(super) fn append(&mut self, leader: Id, command: Command) -> bool {
        let at = self.now(leader);
        let node = &mut self.nodes[leader];
        if node.is_disk_full {
            node.crash(&mut self.random);
        } else {
            node.raft.append(system(at, command));
        }
        node.up
    }

    pub(super) fn send(&mut self, from: Id, to: Id, message: Message) {
        let lost = !self.calm && self.random.below(50) == 0;
        if !lost {
            let delay = if self.calm {
                1
            } else {
                1 + self.random.below(3) as u64
            };
            let queue = self.network.queue.entry(self.step + delay).or_default();
            queue.push((from, to, message));
        }
    }

    /// Returns a node that considers itself the leader.
    pub(super) fn some_leader(&mut self) -> Option<Id> {
        let leads = |id: &Id| self.nodes[*id].up && self.nodes[*id].raft.leads(*id);
        let leaders: Vec<Id> = (0..self.nodes.len()).filter(leads).collect();
        match leaders.len() {
            0 => None,
            some => Some(leaders[self.random.below(some)]),
        }
    }
}
