//! Stands in for raft, with its guarantees and its timing but without its messages.
//!
//! There is one committed history, and the real `decide` computes it. An entry is committed when
//! the leader can exchange messages with a majority. Each member has its own view, which can be
//! stale: followers apply entries late, a restarted member starts from an older state, and a leader
//! that is cut off leads until it hears from its successor. That successor may still commit its
//! entries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::queries::failure_detection::LEADER_LEASE;
use jaco_core::cluster::{Applied, ClusterState, Outcome, Proposal};
use jaco_core::id::{MemberId, NodeName};
use jaco_core::members::recover::Recovery;
use jaco_core::ports::consensus::{ConsensusStatus, Follower};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::checks::Checks;
use super::checks::rule::Commit;
use super::world::clock::DaemonClock;
use super::world::dice::Dice;
use super::world::host::{DurableStep, RECOVERY_TIME, SimHost};
use super::world::network::SimNetwork;
use super::world::process::SimProcess;
use crate::builders;

pub(crate) const HEARTBEAT: Duration = Duration::from_millis(100);
/// The silence after which a follower has no leader, and a leader has no majority.
pub(crate) const CONTACT_LIMIT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub(crate) struct GroupRoles {
    pub(crate) voters: BTreeSet<MemberId>,
    pub(crate) learners: BTreeSet<MemberId>,
}

/// The result of a prefix of the log.
#[derive(Clone, Default)]
pub(crate) struct LogPosition {
    pub(crate) state: Arc<ClusterState>,
    pub(crate) roles: Arc<GroupRoles>,
}

pub(crate) enum LogPayload {
    Command(Box<Proposal>),
    Roles(GroupRoles),
}

/// One member's view of the group.
pub(crate) struct MemberView {
    pub(crate) host: Arc<SimHost>,
    pub(crate) process: SimProcess,
    pub(crate) clock: Arc<DaemonClock>,
    pub(crate) is_shut_down: bool,
    pub(crate) has_failed: watch::Sender<bool>,
    /// The newest committed position on its disk.
    pub(crate) stored: watch::Sender<LogPosition>,
    pub(crate) applied: watch::Sender<LogPosition>,
    /// The position from which it starts after a crash.
    pub(crate) checkpoint: LogPosition,
    pub(crate) term: u64,
    leader: Option<MemberId>,
    /// The last contact with the leader or, on a leader, with a majority.
    pub(crate) contact_at: Instant,
    /// On a leader: the time and index of each follower's last answer.
    answers: BTreeMap<MemberId, (Instant, u64)>,
    term_began_at: Instant,
}

pub(crate) struct ConsensusGroup {
    network: Arc<SimNetwork>,
    dice: Dice,
    checks: Arc<Checks>,
    pub(crate) committed: LogPosition,
    pub(crate) members: BTreeMap<MemberId, MemberView>,
    pub(crate) term: u64,
    /// The leader of the newest term.
    pub(crate) leader: Option<MemberId>,
    /// The entries that this leader has not committed yet.
    pub(crate) pending: VecDeque<(LogPayload, oneshot::Sender<Applied>)>,
}

impl MemberView {
    /// Returns the leader, unless that has been silent.
    pub(crate) fn heard_leader(&self, me: MemberId) -> Option<MemberId> {
        self.leader
            .filter(|leader| *leader == me || self.contact_at.elapsed() <= CONTACT_LIMIT)
    }

    /// Returns true if this member has applied the removal of another.
    pub(crate) fn rejects(&self, other: MemberId) -> bool {
        let state = &self.applied.borrow().state;
        state.cluster.is_some() && other < state.next_member && state.member(other).is_none()
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.process.is_running() && !self.is_shut_down && !*self.has_failed.borrow()
    }

    /// Returns true if the member can write its log, and fails the log otherwise.
    fn try_write(&self) -> bool {
        let has_room = self.host.has_room();
        if !has_room {
            self.has_failed.send_replace(true);
        }
        has_room
    }
}

impl ConsensusGroup {
    pub(crate) fn new(network: Arc<SimNetwork>, dice: Dice, checks: Arc<Checks>) -> Self {
        Self {
            network,
            dice,
            checks,
            committed: LogPosition::default(),
            members: BTreeMap::new(),
            term: 0,
            leader: None,
            pending: VecDeque::new(),
        }
    }

    /// Opens the log of a member for the current daemon of its host.
    pub(crate) fn open(
        &mut self,
        id: MemberId,
        host: &Arc<SimHost>,
        clock: Arc<DaemonClock>,
    ) -> &MemberView {
        let old = self.members.get(&id);
        let checkpoint = old.map(|old| old.checkpoint.clone()).unwrap_or_default();
        let view = MemberView {
            host: Arc::clone(host),
            process: host.daemon(),
            clock,
            is_shut_down: false,
            has_failed: watch::Sender::new(false),
            stored: old.map(|old| old.stored.clone()).unwrap_or_default(),
            applied: watch::Sender::new(checkpoint.clone()),
            checkpoint,
            term: old.map_or(0, |old| old.term),
            leader: old.and_then(|old| old.leader),
            contact_at: Instant::now(),
            answers: BTreeMap::new(),
            term_began_at: Instant::now(),
        };
        self.members.insert(id, view);
        self.view(id)
    }

    /// Reduces the group to one stopped member and its log, like `jaco cluster recover`.
    pub(crate) fn recover(&mut self, host: &SimHost) {
        let id = self.member_on(host).expect("the host is a member");
        self.committed = self.members[&id].stored.borrow().clone();
        self.pending.clear();
        self.leader = None;

        let recovery = Recovery::of(&self.committed.state, id);
        for command in recovery.iter().flat_map(Recovery::commands) {
            let proposal = Proposal::trusted(&self.committed.state, host.clock.truth(), command);
            self.commit(LogPayload::Command(Box::new(proposal)))
                .expect("a forced removal is accepted");
        }
        self.committed.roles = Arc::new(GroupRoles {
            voters: [id].into(),
            learners: BTreeSet::new(),
        });

        let position = self.committed.clone();
        let view = self.view(id);
        view.stored.send_replace(position.clone());
        view.checkpoint = position;
    }

    pub(crate) fn view(&mut self, id: MemberId) -> &mut MemberView {
        self.members
            .get_mut(&id)
            .expect("the member has opened its log")
    }

    /// Returns the newest member that a host has been.
    pub(crate) fn member_on(&self, host: &SimHost) -> Option<MemberId> {
        self.members
            .keys()
            .rfind(|id| self.members[id].host.name == host.name)
            .copied()
    }

    pub(crate) fn has_saved_members(&self, host: &SimHost) -> bool {
        self.member_on(host)
            .is_some_and(|id| self.members[&id].checkpoint.state.member(id).is_some())
    }

    /// Returns true if the daemon on `by` rejects that on `host` as removed.
    pub(crate) fn is_rejected(&self, host: &SimHost, by: &SimHost) -> bool {
        let ids = self.member_on(host).zip(self.member_on(by));
        ids.is_some_and(|(id, by)| self.members[&by].is_serving() && self.members[&by].rejects(id))
    }

    pub(crate) fn leading_host(&self) -> Option<Arc<SimHost>> {
        Some(Arc::clone(&self.members[&self.leader?].host))
    }

    /// Returns the name of the host that is a majority by itself.
    pub(crate) fn only_voter(&self) -> Option<NodeName> {
        let voters = &self.committed.roles.voters;
        let voter = voters.first().filter(|_| voters.len() == 1)?;

        Some(self.members.get(voter)?.host.name.clone())
    }

    /// Returns true if the group has had one healthy leader recently.
    pub(crate) fn is_quiet(&self) -> bool {
        self.leader
            .map(|id| &self.members[&id])
            .is_some_and(|leader| {
                leader.host.is_quiet()
                    && (self.term == 1 || leader.term_began_at.elapsed() > RECOVERY_TIME)
            })
    }

    pub(crate) fn status(&self, me: MemberId) -> ConsensusStatus {
        let view = &self.members[&me];
        let LogPosition { state, roles } = &*view.applied.borrow();
        let followers = roles
            .voters
            .union(&roles.learners)
            .filter(|id| **id != me && view.leader == Some(me))
            .map(|id| {
                let (at, index) = view
                    .answers
                    .get(id)
                    .copied()
                    .unwrap_or((view.term_began_at, 0));
                (
                    *id,
                    Follower {
                        lag: state.index.saturating_sub(index),
                        silent_for: at.elapsed(),
                    },
                )
            });

        ConsensusStatus {
            me,
            leader: view.heard_leader(me),
            term: view.term,
            applied: state.index,
            voters: roles.voters.clone(),
            learners: roles.learners.clone(),
            followers: followers.collect(),
            awaits_upgrade: false,
        }
    }

    /// Returns true if `me` leads the newest term, and a majority confirms that.
    pub(crate) fn is_confirmed(&self, me: MemberId) -> bool {
        self.leader == Some(me)
            && is_majority(&self.committed.roles, |voter| self.exchanges(me, voter))
    }

    /// Runs one round of replication, and an election if one is due.
    pub(crate) fn advance(&mut self) {
        if let Some(leader) = self
            .leader
            .filter(|leader| self.members[leader].is_serving())
        {
            while self.can_commit(leader)
                && let Some((payload, reply)) = self.pending.pop_front()
            {
                let _ = reply.send(self.commit(payload));
            }
            self.replicate(leader);

            // A leader that has left the group steps down.
            let roles = &self.committed.roles;
            if !roles.voters.contains(&leader) && !roles.learners.contains(&leader) {
                self.view(leader).leader = None;
                self.leader = None;
            }
        }

        let voters = &self.committed.roles.voters;
        let candidate = voters.iter().nth(self.dice.below(2 * voters.len() + 1));
        if let Some(&candidate) = candidate
            && self.is_leaderless(candidate)
        {
            self.elect(candidate, Self::is_leaderless);
        }
    }

    /// Starts a new term if `candidate` is up to date, and a majority `agrees`.
    pub(crate) fn elect(&mut self, candidate: MemberId, agrees: fn(&Self, MemberId) -> bool) {
        let votes = |voter| {
            self.exchanges(candidate, voter)
                && agrees(self, voter)
                && self.members[&voter].try_write()
        };
        if !votes(candidate)
            || !is_majority(&self.committed.roles, votes)
            || self.members[&candidate].stored.borrow().state.index < self.committed.state.index
        {
            return;
        }

        self.term += 1;
        self.leader = Some(candidate);
        self.pending
            .truncate(self.dice.below(self.pending.len() + 1));
        for (_, reply) in &mut self.pending {
            *reply = oneshot::channel().0;
        }

        let view = self.view(candidate);
        view.answers.clear();
        view.term_began_at = Instant::now();
        tracing::info!(host = %view.host.name, "elected");
        self.replicate(candidate);
    }

    fn is_leaderless(&self, id: MemberId) -> bool {
        self.members
            .get(&id)
            .is_some_and(|view| view.contact_at.elapsed() > LEADER_LEASE)
    }

    fn can_commit(&self, leader: MemberId) -> bool {
        let stores = |id| self.exchanges(leader, id) && self.members[&id].try_write();
        let next = match self.pending.front() {
            None => return false,
            Some((LogPayload::Roles(roles), _)) => roles,
            Some((LogPayload::Command(_), _)) => &self.committed.roles,
        };
        stores(leader) && is_majority(&self.committed.roles, stores) && is_majority(next, stores)
    }

    fn commit(&mut self, payload: LogPayload) -> Applied {
        let before = Arc::clone(&self.committed.state);
        let state = &mut self.committed.state;
        match payload {
            LogPayload::Roles(roles) => {
                tracing::debug!(?roles, "committed");
                Arc::make_mut(state).index += 1;
                self.checks.writes.lock().had_single_voter |=
                    roles.voters.len() == 1 && self.committed.roles.voters.len() > 1;
                self.committed.roles = Arc::new(roles);
                Ok(Outcome::Done)
            }
            LogPayload::Command(proposal) => {
                let applied = builders::commit(state, &proposal);
                self.checks.after_commit(&Commit {
                    proposal: &proposal,
                    applied: &applied,
                    before: &before,
                    after: state,
                });
                applied
            }
        }
    }

    fn replicate(&mut self, leader: MemberId) {
        let committed = self.committed.clone();
        let index = committed.state.index;
        let term = self.term;
        let now = Instant::now();
        let is_confirmed = self.is_confirmed(leader);

        let mut written = Vec::new();
        for &id in committed.roles.voters.union(&committed.roles.learners) {
            if !self.reaches(leader, id) {
                continue;
            }

            let view = self.view(id);
            if view.stored.borrow().state.index < index {
                if !view.try_write() {
                    continue;
                }
                written.push(Arc::clone(&view.host));
            }
            if view.applied.borrow().state.index < index {
                view.stored.send_replace(committed.clone());
            }

            view.term = term;
            view.leader = Some(leader);
            if id != leader {
                view.contact_at = now;
            }
            if self.exchanges(leader, id) {
                self.view(leader).answers.insert(id, (now, index));
            }
        }

        if is_confirmed {
            self.view(leader).contact_at = now;
            self.publish(leader, committed);
        } else {
            // The time limit of a drain passes while its entry waits for a majority.
            self.view(leader).host.disturb(Duration::ZERO);
        }
        for host in written {
            host.after(DurableStep::Log);
        }
    }

    /// Publishes a committed position to a member's daemon.
    pub(crate) fn publish(&mut self, id: MemberId, position: LogPosition) {
        if self.members[&id].applied.borrow().state.index >= position.state.index {
            return;
        }

        // The commit index reaches the disk only together with a later entry.
        let view = self.view(id);
        view.checkpoint = view.applied.send_replace(position);
    }

    fn reaches(&self, from: MemberId, to: MemberId) -> bool {
        self.members
            .get(&from)
            .zip(self.members.get(&to))
            .is_some_and(|(sender, receiver)| {
                sender.is_serving()
                    && receiver.is_serving()
                    && (from == to
                        || self.network.passes(&sender.host, &receiver.host)
                            && !receiver.rejects(from))
            })
    }

    fn exchanges(&self, from: MemberId, to: MemberId) -> bool {
        self.reaches(from, to)
            && self
                .network
                .passes(&self.members[&to].host, &self.members[&from].host)
    }
}

fn is_majority(roles: &GroupRoles, counts: impl Fn(MemberId) -> bool) -> bool {
    roles.voters.iter().filter(|voter| counts(**voter)).count() * 2 > roles.voters.len()
}
