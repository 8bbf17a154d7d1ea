//! Chooses the backups on which a restore replays a write-ahead log, and the logs that expire.

use std::collections::BTreeMap;
use std::time::Duration;

use super::pieces::{WalFiles, day};
use crate::cluster::ClusterState;
use crate::cluster::queries::generations;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::cluster::wal_archive::{WalReplay, WalStream};
use crate::id::DeploymentName;
use crate::time::Timestamp;
use crate::volumes::restores::prefer_own;
use crate::volumes::snapshots::SnapshotChoice;
use crate::volumes::store::SnapshotHistory;

const END_OF_LOG: Timestamp = Timestamp(u64::MAX);
/// The age below which a log without a backup stays, since its first one may be running.
const MIN_AGE: Duration = Duration::from_secs(2 * 86_400);

/// A backup, and the time to which its log should bring it.
#[derive(Clone, Debug)]
pub struct WalGoal {
    pub base: VolumeSnapshot,
    pub stream: WalStream,
    pub until: Timestamp,
    /// The time that the log must reach to be of any use.
    at_least: Timestamp,
}

/// Returns the goal of each volume that has an archived log for a choice.
pub fn goals(
    state: &ClusterState,
    name: &DeploymentName,
    history: &SnapshotHistory,
    choice: &SnapshotChoice,
) -> BTreeMap<String, WalGoal> {
    let mut usable = history.without_failed();
    prefer_own(state, &mut usable, choice);

    let goal = |volume: &str, all: &[VolumeSnapshot]| {
        let mut goal = match *choice {
            SnapshotChoice::Id(_) => None,
            SnapshotChoice::At(at) => WalGoal::at(all, at),
            SnapshotChoice::Latest => WalGoal::latest(state, (name, volume), all),
        }?;

        // During a drill, the cluster that was restored continues its log.
        let ended_at = state.epoch.ancestors.get(&goal.base.origin);
        goal.until = goal.until.min(ended_at.copied().unwrap_or(END_OF_LOG));
        Some(goal)
    };

    let volumes = usable.volumes.iter();
    volumes
        .filter_map(|(volume, all)| Some((volume.clone(), goal(volume, all)?)))
        .collect()
}

impl WalGoal {
    /// Returns the goal of replaying all that follows a backup.
    pub fn after(base: &VolumeSnapshot) -> Option<Self> {
        let wal = base.wal.as_ref()?;

        Some(Self {
            base: base.clone(),
            stream: wal.stream.clone(),
            until: END_OF_LOG,
            at_least: wal.sealed_at,
        })
    }

    fn at(all: &[VolumeSnapshot], until: Timestamp) -> Option<Self> {
        // A backup that was being taken at that time may have later commits.
        let ended_at = |backup: &VolumeSnapshot| {
            let wal = backup.wal.as_ref();
            wal.map_or(backup.at, |wal| wal.sealed_at)
        };
        let base = all
            .iter()
            .filter(|backup| !backup.is_replaced && ended_at(backup) <= until)
            .max_by_key(|backup| backup.at)?;
        let without_log = SnapshotChoice::At(until).select(all)?;

        let goal = Self::after(base)?;
        Some(Self {
            until,
            at_least: goal.at_least.max(without_log.at.min(until)),
            ..goal
        })
    }

    fn latest(
        state: &ClusterState,
        (name, volume): (&DeploymentName, &str),
        all: &[VolumeSnapshot],
    ) -> Option<Self> {
        let newest = SnapshotChoice::Latest.select(all)?;
        let history = generations::history(state, name, volume);

        // Until a backup follows a restore, the rest of the log has the writes that it has undone.
        match history.restored.filter(|(_, at)| newest.at < *at) {
            None => Self::after(newest),
            Some((id, _)) => Some(Self {
                until: history.replayed_to?,
                ..Self::after(all.iter().find(|backup| backup.id == id)?)?
            }),
        }
    }

    /// Returns the replay that comes closest to the goal, given the files of its stream.
    pub fn replay(&self, files: &WalFiles) -> Option<WalReplay> {
        let range = files.range(&self.stream, self.base.at, self.until)?;
        let until = self.until.min(range.complete_at);

        let replay = WalReplay {
            stream: self.stream.clone(),
            base_at: self.base.at,
            until,
            noted_at: files.note(until)?,
            image: String::new(),
            is_at_end: files.last()?.at <= range.complete_at,
        };
        (until >= self.at_least).then_some(replay)
    }
}

/// The backups of a volume whose logs are kept.
pub struct WalRetention<'a> {
    bases: Vec<&'a VolumeSnapshot>,
    now: Timestamp,
}

impl<'a> WalRetention<'a> {
    /// Keeps the logs that recover the last `window`, and those of other clusters. An older backup,
    /// such as that before the last migration, can stay for months.
    pub fn new(
        state: &ClusterState,
        all: &'a [VolumeSnapshot],
        window: Duration,
        now: Timestamp,
    ) -> Self {
        let is_own = state.own_history();
        let oldest = all
            .iter()
            .filter(|backup| is_own(backup) && !backup.is_replaced && backup.at + window <= now)
            .map(|backup| backup.at)
            .max();

        let bases = all
            .iter()
            .filter(|backup| !is_own(backup) || Some(backup.at) >= oldest);
        Self {
            bases: bases.collect(),
            now,
        }
    }

    /// Returns the earliest time that a stream still recovers, given the name of its folder.
    pub fn since(&self, stream: &str) -> Option<Timestamp> {
        let bases = self.bases.iter().filter_map(|backup| backup.wal.as_ref());

        bases
            .filter(|base| base.stream.to_string() == stream)
            .map(|base| base.sealed_at)
            .min()
    }

    /// Returns the days of a stream to remove. `days` must be sorted.
    pub fn expired<'d>(&self, stream: &str, days: &'d [String]) -> &'d [String] {
        let before = |at: Timestamp| days.partition_point(|other| *other < day(at));

        let count = match self.since(stream) {
            // The last piece before that backup can be from an earlier day.
            Some(since) => before(since).saturating_sub(1),
            None => before(self.now - MIN_AGE),
        };
        &days[..count]
    }
}
