//! A small model of the replicated log, with terms, majorities, disks, and messages that can be
//! late, lost or reordered. Elections are instantaneous; replication goes through the network.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::cluster::Proposal;

/// The index of a node in the simulation.
pub type Id = usize;

/// One entry of a log.
#[derive(Clone, Debug, PartialEq)]
pub struct Logged {
    pub term: u64,
    pub proposal: Arc<Proposal>,
}

/// The persistent and volatile raft state of one member.
#[derive(Clone, Debug, Default)]
pub struct Raft {
    /// The newest term that this member has seen. Persistent.
    pub term: u64,
    /// The member's log, which is persistent.
    pub log: Vec<Logged>,
    /// The number of entries that are known to be committed.
    pub commit: usize,
    /// The leader of the term, if known.
    pub leader: Option<Id>,
    /// On a leader: the number of entries that each follower is known to have.
    matched: BTreeMap<Id, usize>,
    /// On a leader: the index of the next entry to send to each follower.
    next: BTreeMap<Id, usize>,
    /// On a leader: the step at which each follower last responded.
    pub heard: BTreeMap<Id, u64>,
}

/// A message between members.
#[derive(Clone, Debug)]
pub enum Message {
    Append {
        term: u64,
        /// The number of preceding entries, and the term of the last one.
        prev: (usize, u64),
        entries: Vec<Logged>,
        commit: usize,
    },
    Answer {
        term: u64,
        /// The number of entries that the follower has, or, as an error, the index to retry from.
        held: Result<usize, usize>,
    },
    /// A command for the leader, which adds the timestamp.
    Propose(Box<jaco_core::cluster::Command>),
}

impl Message {
    /// Returns true if the receiver must write to its disk.
    pub fn has_entries(&self) -> bool {
        matches!(self, Self::Append { entries, .. } if !entries.is_empty())
    }
}

impl Raft {
    /// Creates a member of a formed cluster with the initial log.
    pub fn formed(log: Vec<Logged>) -> Self {
        Self {
            commit: log.len(),
            log,
            ..Self::default()
        }
    }

    /// Returns the state after a crash. A former leader assumes that it still leads until it sees a
    /// newer term.
    pub fn restarted(self, me: Id) -> Self {
        Self {
            term: self.term,
            log: self.log,
            commit: self.commit,
            leader: self.leader.filter(|leader| *leader == me),
            ..Self::default()
        }
    }

    /// Returns true if this member is the leader of its current term.
    pub fn leads(&self, me: Id) -> bool {
        self.leader == Some(me)
    }

    /// Returns the key by which elections compare logs.
    pub fn freshness(&self) -> (u64, usize) {
        (self.term_at(self.log.len()), self.log.len())
    }

    fn term_at(&self, length: usize) -> u64 {
        length.checked_sub(1).map_or(0, |i| self.log[i].term)
    }

    /// Votes in a term. A new leader starts without knowledge of its followers' logs.
    pub fn vote(&mut self, term: u64, leader: Id) {
        self.term = term;
        self.leader = Some(leader);
        self.matched.clear();
        self.next.clear();
        self.heard.clear();
    }

    /// Adds an entry to the leader's log.
    pub fn append(&mut self, proposal: Proposal) {
        let (term, proposal) = (self.term, Arc::new(proposal));
        self.log.push(Logged { term, proposal });
    }

    /// Builds the leader's next message to a follower. Without entries, it is a heartbeat.
    pub fn message_to(&self, other: Id) -> Message {
        let next = self.next.get(&other).copied().unwrap_or(self.log.len());
        Message::Append {
            term: self.term,
            prev: (next, self.term_at(next)),
            entries: self.log[next..].to_vec(),
            commit: self.commit,
        }
    }

    /// Handles a leader's message and returns the response.
    pub fn follow(&mut self, from: Id, message: Message) -> Option<Message> {
        let Message::Append {
            term,
            prev: (length, prev_term),
            entries,
            commit,
        } = message
        else {
            return None;
        };
        if term < self.term {
            let held = Err(self.log.len());
            return Some(Message::Answer {
                term: self.term,
                held,
            });
        }
        self.term = term;
        self.leader = Some(from);
        if length > self.log.len() || self.term_at(length) != prev_term {
            let held = Err(self.log.len().min(length.saturating_sub(1)));
            return Some(Message::Answer { term, held });
        }
        let held = length + entries.len();
        for (i, entry) in entries.into_iter().enumerate() {
            let at = length + i;
            if self.log.get(at).is_some_and(|mine| mine.term != entry.term) {
                self.log.truncate(at);
            }
            if at == self.log.len() {
                self.log.push(entry);
            }
        }
        self.commit = self.commit.max(commit.min(held));
        Some(Message::Answer {
            term,
            held: Ok(held),
        })
    }

    /// Handles a follower's response, and commits the entries that a majority of `members` has.
    pub fn answered(
        &mut self,
        from: Id,
        term: u64,
        held: Result<usize, usize>,
        step: u64,
        members: usize,
    ) {
        if term > self.term {
            self.term = term;
            self.leader = None;
        }
        if term != self.term {
            return;
        }
        self.heard.insert(from, step);
        match held {
            Ok(held) => {
                let matched = self.matched.entry(from).or_default();
                *matched = held.max(*matched);
                self.next.insert(from, *matched);
            }
            // A follower can have a longer log than its new leader.
            Err(hint) => drop(self.next.insert(from, hint.min(self.log.len()))),
        }
        let mut lengths: Vec<usize> = self.matched.values().copied().collect();
        lengths.push(self.log.len());
        lengths.sort_unstable_by(|a, b| b.cmp(a));
        let by_majority = lengths.get(members / 2).copied().unwrap_or(0);
        // Only an entry of the current term proves that earlier ones cannot be replaced.
        if self.term_at(by_majority) == self.term {
            self.commit = self.commit.max(by_majority);
        }
    }

    /// Returns the number of entries that a follower lacks, as far as the leader knows.
    pub fn lag(&self, other: Id) -> u64 {
        let matched = self.matched.get(&other).copied().unwrap_or(0);
        (self.log.len() - matched) as u64
    }
}
