//! The replicated state in memory, published to readers, and its snapshots on disk.
//!
//! The state is not written for every entry. After a restart, it is rebuilt from the newest
//! snapshot and the committed log.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use futures::StreamExt;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::audit::EventType;
use jaco_core::ports::{Measured, Meter, Sealer};
use jaco_upgrade::Machine;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::types::{
    LogId, RaftEntry, RaftResponse, Snapshot, SnapshotMeta, StoredMembership, Types,
};

const FILE: &str = "snapshot";
const PARTIAL: &str = "snapshot.partial";

/// The state machine that openraft drives.
pub struct StateMachine {
    machine: Machine,
    applied: SnapshotMeta,
    /// The last position outside a batch, which is where a snapshot can end.
    settled: SnapshotMeta,
    /// The index up to which a start replays the log. No reader needs the states before it.
    replayed_until: u64,
    states: watch::Sender<Arc<ClusterState>>,
    progress: watch::Sender<LogProgress>,
    disk: SnapshotDisk,
    meter: Option<Arc<dyn Meter>>,
}

/// The position in the raft log that the published state reflects.
#[derive(Clone, Default)]
pub(super) struct LogProgress {
    pub(super) index: u64,
    pub(super) machine: Machine,
}

/// The on-disk storage of the newest snapshot.
#[derive(Clone)]
pub(super) struct SnapshotDisk {
    dir: PathBuf,
    sealer: Arc<dyn Sealer>,
    /// Held while a snapshot is written, so that an older one cannot replace a newer one.
    writing: Arc<Mutex<()>>,
}

#[derive(Serialize, Deserialize)]
struct StoredSnapshot {
    meta: SnapshotMeta,
    /// The state, serialized as JSON.
    data: String,
}

impl StateMachine {
    /// Loads the newest snapshot in `dir`, or starts with an empty state if there is none.
    ///
    /// # Errors
    ///
    /// Fails if the snapshot cannot be decrypted or has an unsupported format.
    pub fn open(dir: &Path, sealer: Arc<dyn Sealer>) -> io::Result<Self> {
        let disk = SnapshotDisk {
            dir: dir.to_owned(),
            sealer,
            writing: Arc::default(),
        };
        let mut machine = Self {
            machine: Machine::default(),
            applied: SnapshotMeta::default(),
            settled: SnapshotMeta::default(),
            replayed_until: 0,
            states: watch::Sender::default(),
            progress: watch::Sender::default(),
            disk,
            meter: None,
        };
        if let Some(stored) = machine.disk.load()? {
            machine.adopt(&stored.meta, stored.data.as_bytes())?;
        }
        Ok(machine)
    }

    /// Records the time spent applying entries in `meter`.
    #[must_use]
    pub fn metered(mut self, meter: Arc<dyn Meter>) -> Self {
        self.meter = Some(meter);
        self
    }

    /// Returns a receiver of the most recently applied state.
    pub fn subscribe(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.states.subscribe()
    }

    pub(super) fn progress(&self) -> watch::Receiver<LogProgress> {
        self.progress.subscribe()
    }

    pub(super) fn replay_until(&mut self, committed: Option<LogId>) {
        self.replayed_until = committed.map_or(0, |id| id.index());
    }

    /// Returns a handle to the snapshot storage.
    pub(super) fn disk(&self) -> SnapshotDisk {
        self.disk.clone()
    }

    /// Returns the ID of the last applied entry.
    pub(super) fn last_applied(&self) -> Option<LogId> {
        self.applied.last_log_id
    }

    pub(super) fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Applies one entry without publishing the state.
    pub(super) fn apply_entry(&mut self, entry: RaftEntry) -> io::Result<RaftResponse> {
        let index = entry.log_id.index();
        let mut effect = None;

        match entry.payload {
            EntryPayload::Blank => self.machine.pass(index, true),
            EntryPayload::Normal(record) => {
                effect = Some(
                    self.machine
                        .apply(index, record.0.get())
                        .map_err(io::Error::other)?,
                );
            }
            EntryPayload::Membership(membership) => {
                self.applied.last_membership =
                    StoredMembership::new(Some(entry.log_id), membership);
                self.machine.pass(index, false);
            }
        }

        self.applied.last_log_id = Some(entry.log_id);
        if !self.machine.is_in_batch() {
            self.settled.clone_from(&self.applied);
        }
        Ok(RaftResponse(effect))
    }

    /// Saves `state` as the newest snapshot.
    ///
    /// # Errors
    ///
    /// Fails if the snapshot cannot be written. The old snapshot then remains in place.
    pub(super) async fn replace(
        self,
        state: ClusterState,
        last: LogId,
        membership: StoredMembership,
    ) -> io::Result<()> {
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: membership,
        };
        let data = serde_json::to_vec(&state).map_err(io::Error::other)?;
        self.disk.save(meta, data).await
    }

    fn adopt(&mut self, meta: &SnapshotMeta, data: &[u8]) -> io::Result<()> {
        self.machine = Machine::from_snapshot(data).map_err(io::Error::other)?;
        self.applied = meta.clone();
        self.settled = meta.clone();
        self.publish()
    }

    fn publish(&self) -> io::Result<()> {
        let index = self.last_applied().map_or(0, |id| id.index());
        if index < self.replayed_until {
            return Ok(());
        }

        let state = self.machine.state().map_err(io::Error::other)?;
        let before = self.states.borrow().index;
        if let Some(meter) = &self.meter {
            let new = state
                .audit
                .iter()
                .rev()
                .take_while(|event| event.index > before);
            for revocation in new.filter(|event| event.kind == EventType::TokenRevoke) {
                meter.record_revocation(revocation.at);
            }
        }

        // A reader that finds the index or the switch must find their state too, and one that finds
        // an old state must find its format.
        let machine = self.machine.clone();
        if machine.awaits_upgrade() {
            self.progress
                .send_modify(|progress| progress.machine = machine.clone());
        }
        self.states.send_replace(state);
        self.progress.send_replace(LogProgress { index, machine });
        Ok(())
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = SnapshotWriter;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.last_applied(), self.applied.last_membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm:
            futures::Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut answers = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let started = Instant::now();
            let answer = self.apply_entry(entry)?;
            if let Some(meter) = &self.meter {
                meter.record(Measured::Apply(started.elapsed()));
            }
            answers.extend(responder.map(|responder| (responder, answer)));
        }

        // Publish before responding, so that the caller can read its own write.
        self.publish()?;
        for (responder, answer) in answers {
            responder.send(answer);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotWriter {
        SnapshotWriter {
            machine: self.machine.clone(),
            meta: self.settled.clone(),
            disk: self.disk.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Vec<u8>,
    ) -> Result<(), io::Error> {
        self.adopt(meta, &snapshot)?;
        self.disk.save(meta.clone(), snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let stored = self.disk.load()?;
        Ok(stored.map(|stored| Snapshot {
            meta: stored.meta,
            snapshot: stored.data.into_bytes(),
        }))
    }
}

/// Writes a snapshot of the state as of the request, while new entries continue to be applied.
pub struct SnapshotWriter {
    machine: Machine,
    meta: SnapshotMeta,
    disk: SnapshotDisk,
}

impl RaftSnapshotBuilder<Types> for SnapshotWriter {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let machine = self.machine.clone();
        let encode = tokio::task::spawn_blocking(move || machine.to_snapshot());
        let data = encode.await.map_err(io::Error::other)?;
        self.disk.save(self.meta.clone(), data.clone()).await?;
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: data,
        })
    }
}

impl SnapshotDisk {
    /// Saves a snapshot atomically: writes a temporary file, syncs it and renames it.
    async fn save(&self, meta: SnapshotMeta, data: Vec<u8>) -> io::Result<()> {
        let disk = self.clone();
        let save = move || {
            let data = String::from_utf8(data).map_err(io::Error::other)?;
            let stored = StoredSnapshot { meta, data };
            let plain = serde_json::to_vec(&stored).map_err(io::Error::other)?;
            let _guard = disk.writing.lock();
            disk.write(&plain)
        };
        tokio::task::spawn_blocking(save)
            .await
            .map_err(io::Error::other)?
    }

    fn write(&self, plain: &[u8]) -> io::Result<()> {
        let partial = self.dir.join(PARTIAL);
        let written = std::fs::write(&partial, self.sealer.seal(FILE, plain))
            .and_then(|()| std::fs::File::open(&partial)?.sync_all());
        if let Err(error) = written {
            // Free the disk space, which the log may need.
            let _ = std::fs::remove_file(&partial);
            return Err(error);
        }
        std::fs::rename(&partial, self.dir.join(FILE))?;
        std::fs::File::open(&self.dir)?.sync_all()
    }

    fn read(&self) -> io::Result<Option<Vec<u8>>> {
        let sealed = match std::fs::read(self.dir.join(FILE)) {
            Ok(sealed) => sealed,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let plain = self.sealer.open(FILE, &sealed).map_err(io::Error::other)?;
        Ok(Some(plain))
    }

    fn load(&self) -> io::Result<Option<StoredSnapshot>> {
        let stored = self.read()?.map(|plain| serde_json::from_slice(&plain));
        stored.transpose().map_err(io::Error::other)
    }

    /// Returns the size of the newest snapshot in bytes, or 0 if there is none.
    pub(super) fn size(&self) -> u64 {
        std::fs::metadata(self.dir.join(FILE)).map_or(0, |file| file.len())
    }

    /// Re-encrypts the newest snapshot with the newest key.
    pub(super) fn reseal(&self) -> io::Result<()> {
        let _guard = self.writing.lock();
        match self.read()? {
            Some(plain) => self.write(&plain),
            None => Ok(()),
        }
    }
}
