//! Decides what the nodes of a pair do with their servers, from the state and from their readings.

use std::time::Duration;

use crate::cluster::ClusterState;
use crate::cluster::deployment::Phase;
use crate::cluster::queries::sync_pairs::{PrimaryState, runs};
use crate::cluster::sync_pair::{LogPosition, SyncEvent, SyncPair, SyncPhase};
use crate::id::{NodeName, ReplicaId};
use crate::volumes::OwnedVolume;
use crate::volumes::wal_archive::may_keep;

/// The interval at which a server is read.
pub const READ_INTERVAL: Duration = Duration::from_millis(400);
/// The time for which commits wait for a standby that has no connection.
const ABSENCE_LIMIT: Duration = Duration::from_secs(1);
/// The time for which commits wait for a standby that confirms nothing.
const STALL_LIMIT: Duration = Duration::from_secs(3);
/// The number of consecutive readings, about ten seconds, after which a write counts as hung. A
/// time would also pass while the container is paused for a backup.
const HUNG_READINGS: u32 = 25;
/// The time after which a standby that neither streams nor replays is copied again.
const STUCK_LIMIT: Duration = Duration::from_secs(30);
/// The interval at which the progress of a standby is recorded.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// The lag from which commits wait for the standby. They stall until it has received that much.
const JOIN_LAG_BYTES: u64 = 16 << 20;

/// A container of a pair, which its node looks after.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PairMember {
    pub volume: OwnedVolume,
    pub replica: ReplicaId,
    pub role: PairRole,
    /// The path at which it mounts the volume.
    pub target: String,
    generation: u64,
}

/// The role of a container in its pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PairRole {
    Primary,
    Standby,
}

/// The view that a primary has of its standby. Positions are offsets in the write-ahead log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrimaryReading {
    /// The system identifier of the database.
    pub system: u64,
    /// True if the server's settings name the standby of the current attempt.
    pub is_waiting: bool,
    pub flushed: u64,
    /// True if a process is writing the log to the disk.
    pub is_flushing: bool,
    /// `None` unless the standby is connected.
    pub standby: Option<StandbyProgress>,
    /// The log that the server keeps for the standby's first copy, and the free space next to it.
    pub kept_bytes: u64,
    pub free_bytes: u64,
}

/// The positions that a standby has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandbyProgress {
    pub flushed: u64,
    pub replayed: u64,
}

/// The view that a standby has of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandbyReading {
    pub is_promoted: bool,
    pub is_streaming: bool,
    pub replayed: u64,
}

/// The next step of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PairStep {
    Wait,
    /// Writes a checkpoint, and then calls [`PrimaryWatch::after_checkpoint`].
    Checkpoint,
    Promote,
    Report(SyncEvent),
}

/// Returns the running containers of pairs on a node.
pub fn members(state: &ClusterState, node: &NodeName) -> Vec<PairMember> {
    let mut members = Vec::new();

    for (name, deployment) in &state.deployments {
        for (volume, pair) in &deployment.sync_pairs {
            let roles = [
                (PairRole::Primary, deployment.primary_of(pair)),
                (PairRole::Standby, pair.replica.as_ref()),
            ];
            members.extend(roles.into_iter().filter_map(|(role, replica)| {
                let replica = replica.filter(|replica| replica.node == *node && runs(replica))?;
                let mount = deployment.service_of(replica)?.container.postgres_mount()?;

                Some(PairMember {
                    volume: (name.clone(), volume.clone()),
                    replica: replica.id.clone(),
                    role,
                    target: mount.target.trim_end_matches('/').to_owned(),
                    generation: replica.generation,
                })
            }));
        }
    }
    members
}

/// The memory of a primary's node about one attempt. Times are monotonic.
#[derive(Debug, Default)]
pub struct PrimaryWatch {
    /// The phase in which the last checkpoint was written.
    checkpointed_in: Option<SyncPhase>,
    /// The primary's position when it first saw the standby.
    connected_at: Option<u64>,
    /// A position after all commits that did not wait for the standby.
    target: Option<u64>,
    /// The standby's position, and the time since which it has owed more.
    owing: Option<(Option<u64>, Duration)>,
    /// The position that the primary is writing at, and the number of readings that have shown it.
    flushing: (u64, u32),
    configured_at: Option<Duration>,
    progress_reported_at: Option<Duration>,
}

impl PrimaryWatch {
    /// Returns the next step. `reading` is `None` if the server does not answer, and `is_fenced` is
    /// true while a guard would kill it after the loss of the cluster.
    pub fn next(
        &mut self,
        state: &ClusterState,
        pair: &SyncPair,
        reading: Option<PrimaryReading>,
        is_fenced: bool,
        now: Duration,
    ) -> PairStep {
        let fail = |reason: &str| PairStep::Report(SyncEvent::Failed(reason.to_owned()));

        if !(SyncPhase::Copying..=SyncPhase::Checkpointing).contains(&pair.phase) {
            return PairStep::Wait;
        }
        if !pair.is_standby_up(state) {
            return fail("the standby is down");
        }
        let Some(reading) = reading else {
            self.owing = None;
            return PairStep::Wait;
        };
        if pair.phase == SyncPhase::Copying {
            return self.while_copying(reading, now);
        }

        if !reading.is_waiting {
            // The server reads a new setting shortly after the signal.
            let since = *self.configured_at.get_or_insert(now);
            if pair.phase == SyncPhase::Joining && now < since + STALL_LIMIT {
                return PairStep::Wait;
            }
            return fail("another setting overrides synchronous_standby_names; remove it");
        }
        if let Some(reason) = self.delay(reading, now) {
            return fail(reason);
        }

        if pair.is_synchronous() && self.is_hung(reading) {
            return PairStep::Report(SyncEvent::Stalled);
        }

        let is_checkpointed = self.checkpointed_in == Some(pair.phase);
        match pair.phase {
            SyncPhase::Synchronous if !is_fenced => fail("the primary's node has no working guard"),
            SyncPhase::Synchronous => {
                self.checkpointed_in = None;
                let position = reading.standby.map(|standby| LogPosition {
                    system: reading.system,
                    offset: standby.replayed,
                });
                match position.filter(|position| Some(*position) != pair.reached) {
                    Some(position) => self.progress(SyncEvent::Reached(position), now),
                    None => PairStep::Wait,
                }
            }
            // The checkpointer is the process that makes commits wait. Once it has answered, it
            // has read the new setting.
            _ if !is_checkpointed => PairStep::Checkpoint,
            SyncPhase::Checkpointing => PairStep::Report(SyncEvent::Checkpointed),
            _ => {
                let target = *self.target.get_or_insert(reading.flushed);
                match reading.standby {
                    Some(standby) if standby.replayed >= target && is_fenced => {
                        PairStep::Report(SyncEvent::Confirmed)
                    }
                    _ => PairStep::Wait,
                }
            }
        }
    }

    /// Records that the checkpoint of a phase is written.
    pub fn after_checkpoint(&mut self, phase: SyncPhase) {
        self.checkpointed_in = Some(phase);
        self.owing = None;
    }

    fn while_copying(&mut self, reading: PrimaryReading, now: Duration) -> PairStep {
        if !may_keep(reading.kept_bytes, reading.free_bytes) {
            let reason = "the standby is too slow, and the primary can keep no more log for it";
            return PairStep::Report(SyncEvent::Failed(reason.to_owned()));
        }
        let Some(standby) = reading.standby else {
            return PairStep::Wait;
        };

        let lag = reading.flushed.saturating_sub(standby.flushed);
        // A slow disk takes seconds to create the first log file, which commits must not wait for.
        let has_written = standby.flushed >= *self.connected_at.get_or_insert(reading.flushed);
        if lag <= JOIN_LAG_BYTES && has_written {
            self.progress_reported_at = None;
            return PairStep::Report(SyncEvent::CaughtUp);
        }
        self.progress(SyncEvent::Lagging(lag), now)
    }

    /// Reports progress, unless the last report is recent.
    fn progress(&mut self, event: SyncEvent, now: Duration) -> PairStep {
        if self
            .progress_reported_at
            .is_some_and(|at| now < at + PROGRESS_INTERVAL)
        {
            return PairStep::Wait;
        }
        self.progress_reported_at = Some(now);
        PairStep::Report(event)
    }

    fn is_hung(&mut self, reading: PrimaryReading) -> bool {
        let (position, count) = self.flushing;
        let is_same = reading.is_flushing && position == reading.flushed;

        self.flushing = (reading.flushed, if is_same { count + 1 } else { 0 });
        self.flushing.1 >= HUNG_READINGS
    }

    /// Returns the reason if the standby has held up commits for too long.
    fn delay(&mut self, reading: PrimaryReading, now: Duration) -> Option<&'static str> {
        let position = reading.standby.map(|standby| standby.flushed);
        if position >= Some(reading.flushed) {
            self.owing = None;
            return None;
        }

        self.owing.take_if(|(known, _)| *known != position);
        let (_, since) = *self.owing.get_or_insert((position, now));
        let (limit, reason) = match position {
            None => (ABSENCE_LIMIT, "the standby has lost its connection"),
            Some(_) => (STALL_LIMIT, "the standby has stopped confirming commits"),
        };
        (now >= since + limit).then_some(reason)
    }
}

/// The memory of a standby's node. Times are monotonic.
#[derive(Debug, Default)]
pub struct StandbyWatch {
    /// The position of a standby that does not stream, and the time at which it has reached that.
    idle: Option<(u64, Duration)>,
}

impl StandbyWatch {
    /// Returns the next step.
    pub fn next(
        &mut self,
        state: &ClusterState,
        member: &PairMember,
        reading: StandbyReading,
        now: Duration,
    ) -> PairStep {
        let (name, volume) = &member.volume;
        let pair = state.sync_pair(&member.volume);
        let Some(pair) = pair.filter(|pair| pair.has_replica(&member.replica)) else {
            return PairStep::Wait;
        };

        match pair.phase {
            SyncPhase::SwitchingOver | SyncPhase::FailingOver if reading.is_promoted => {
                PairStep::Report(SyncEvent::Promoted)
            }
            SyncPhase::FailingOver => PairStep::Promote,
            SyncPhase::SwitchingOver => {
                // A primary that shuts down ends the stream once the standby has all of its log.
                let deployment = &state.deployments[name];
                let is_stopping = deployment
                    .primary_of(pair)
                    .is_some_and(|primary| primary.phase == Phase::Stopping);
                let has_stopped =
                    pair.primary_state(state, deployment, volume) != PrimaryState::Running;

                if has_stopped || is_stopping && !reading.is_streaming {
                    PairStep::Promote
                } else {
                    PairStep::Wait
                }
            }
            SyncPhase::Copying | SyncPhase::Joining if !reading.is_streaming => {
                self.idle
                    .take_if(|(position, _)| *position != reading.replayed);
                let (_, since) = *self.idle.get_or_insert((reading.replayed, now));

                if now >= since + STUCK_LIMIT {
                    PairStep::Report(SyncEvent::Stuck)
                } else {
                    PairStep::Wait
                }
            }
            _ => PairStep::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_do_not_wait_for_a_standby_that_has_written_nothing() {
        let mut watch = PrimaryWatch::default();
        let mut joins = |primary: u64, standby: u64| {
            let reading = PrimaryReading {
                system: 1,
                is_waiting: false,
                flushed: primary,
                is_flushing: false,
                standby: Some(StandbyProgress {
                    flushed: standby,
                    replayed: standby,
                }),
                kept_bytes: 0,
                free_bytes: 1 << 40,
            };
            watch.while_copying(reading, Duration::ZERO) == PairStep::Report(SyncEvent::CaughtUp)
        };

        assert!(!joins(500, 0));
        assert!(!joins(600, 0));
        assert!(joins(700, 600));
    }
}
