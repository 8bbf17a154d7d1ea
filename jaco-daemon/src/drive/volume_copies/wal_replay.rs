//! Replays an archived write-ahead log on a restored backup.
//!
//! A worker writes the log into a scratch volume, a few segments ahead of a container of the
//! database's own image that replays them. Neither has a network.

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use jaco_core::cluster::volume_copies::CopyEvent;
use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::cluster::wal_archive::WalEvent;
use jaco_core::cluster::wal_archive::WalReplay;
use jaco_core::cluster::wal_archive::WalStall;
use jaco_core::cluster::wal_archive::WalStream;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::health::intervals::LOCK_INTERVAL;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::WorkerMounts;
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::wal_archive::commits::CommitSearch;
use jaco_core::volumes::wal_archive::pieces::WalRange;
use jaco_core::volumes::wal_archive::recovery::WalGoal;
use jaco_core::volumes::wal_archive::{ARCHIVE_INTERVAL, WalNote};
use tokio::time::{Instant, sleep};

use super::copier::Copier;
use super::work::CopyResult;
use crate::services::copy_error::CopyError;
use crate::services::postgres::{self, REPLAY_LOG};
use crate::services::single_job;
use crate::services::wal_store::WalStore;

/// Number of pieces that are read ahead.
const CONCURRENT_READS: usize = 8;

/// The files that a log is replayed on.
#[derive(Clone, Copy)]
pub(super) enum ReplayPlace<'a> {
    /// The data of a volume that no container uses.
    Volume(&'a VolumeSpec),
    /// The tree that is prepared for a volume.
    PreparedTree(&'a VolumeSpec),
}

/// The bytes of a range of the log, without the overlaps of its pieces.
struct WalBytes(BoxStream<'static, Result<Vec<u8>, CopyError>>);

/// The scratch volume of a log. If its task is cancelled, it is removed with its containers.
struct LogVolume<'a> {
    copier: &'a Copier,
    spec: VolumeSpec,
}

impl Copier {
    /// Replays the log of the volume `source`.
    pub(super) async fn replay_wal(
        &self,
        source: &OwnedVolume,
        replay: &WalReplay,
        place: ReplayPlace<'_>,
    ) -> CopyResult {
        let (ReplayPlace::Volume(volume) | ReplayPlace::PreparedTree(volume)) = place;
        let log = LogVolume {
            copier: self,
            spec: self.helpers.scratch(volume),
        };

        let replayed = self.run_replay(source, replay, place, &log.spec).await;
        // The server must have ended before the next attempt writes to its files.
        let discarded = self.discard_scratch(&log.spec.engine_name).await;
        replayed.map_err(unreplayable).and(discarded)
    }

    /// Reads all of a replay's log, and checks that it is intact.
    pub(super) async fn verify_wal(&self, source: &OwnedVolume, replay: &WalReplay) -> CopyResult {
        let wal = self.store.wal(source)?;
        let range = wal.range(replay).await.map_err(unreplayable)?;

        let mut bytes = self.read_wal(wal, replay, &range).0;
        while let Some(piece) = bytes.next().await {
            piece.map_err(unreplayable)?;
        }
        Ok(())
    }

    /// Replays the log since a backup on its test restore. A stopped database has none.
    pub(super) async fn test_wal(
        &self,
        source: &OwnedVolume,
        backup: &VolumeSnapshot,
        scratch: &VolumeSpec,
    ) -> CopyResult {
        let Some(goal) = WalGoal::after(backup) else {
            return Ok(());
        };
        let wal = self.store.wal(source)?;

        let deadline = Instant::now() + 2 * ARCHIVE_INTERVAL;
        let mut recovered = wal.recover(&goal).await?;
        while recovered.is_none() && Instant::now() < deadline {
            sleep(5 * LOCK_INTERVAL).await;
            recovered = wal.recover(&goal).await?;
        }

        self.check_window(source, &wal, &goal.stream).await?;
        match recovered.and_then(|data| data.replay) {
            Some(replay) => {
                self.replay_wal(source, &replay, ReplayPlace::Volume(scratch))
                    .await
            }
            None => Ok(()),
        }
    }

    /// Ends the current stream if the store has lost a piece of its window.
    async fn check_window(
        &self,
        source: &OwnedVolume,
        wal: &WalStore,
        stream: &WalStream,
    ) -> CopyResult {
        let (deployment, volume) = source.clone();
        let state = self.member.state();
        let archive = state
            .volume_copies
            .record(&deployment, &volume)
            .map(|record| &record.wal);
        let current = archive.filter(|archive| archive.stream.as_ref() == Some(stream));
        let Some(start) = current.and_then(|archive| archive.since) else {
            return Ok(());
        };
        let Some(since) = wal.first_gap(stream, start).await? else {
            return Ok(());
        };

        let reason = format!("the store has lost the part after {since}");
        let event = WalEvent::Broken(WalStall {
            since,
            reason: reason.clone(),
        });
        let command = self
            .member
            .copy_report(&deployment, CopyEvent::Wal { volume, event });
        self.member.write_with_retry(command).await;
        Err(CopyError::Failed(reason))
    }

    async fn run_replay(
        &self,
        source: &OwnedVolume,
        replay: &WalReplay,
        place: ReplayPlace<'_>,
        log: &VolumeSpec,
    ) -> CopyResult {
        let wal = self.store.wal(source)?;
        let note = wal.note(replay).await?;
        let mut range = wal.range(replay).await?;

        if let Some((mut search, part)) = CommitSearch::begin(&range, replay.until) {
            let mut pieces = self.read_wal(wal.clone(), replay, &part).0;
            while let Some(bytes) = pieces.next().await
                && search.read(&bytes?)
            {}
            range.end = search.finish();
        }

        let image = self.ensure_server(source, &note).await?;
        let mut server = postgres::replay(image, &note, &replay.stream, &range);
        server.uses_prepared_tree = matches!(place, ReplayPlace::PreparedTree(_));

        // A writable worker creates its volume with its labels, which the server would not.
        let mounts = WorkerMounts {
            volumes: [(source.1.clone(), log.clone())].into(),
            is_writable: true,
            ..WorkerMounts::default()
        };
        let mut worker = self.start_worker(&mounts).await?;
        let job = WorkerJob::FeedWal {
            stream: replay.stream.clone(),
            start: range.start,
            bytes: range.end - range.start,
        };
        let input = Box::new(self.read_wal(wal, replay, &range));
        let fed = single_job::with_input(&mut *worker, &source.1, job, Some(input));

        let (ReplayPlace::Volume(volume) | ReplayPlace::PreparedTree(volume)) = place;
        let replayed =
            self.helpers
                .derive_volume(&volume.engine_name, &server, &log.engine_name, REPLAY_LOG);

        // If the server fails, the worker waits for it indefinitely.
        let ended = tokio::select! {
            biased;
            Err(error) = fed => Err(error),
            ended = replayed => ended,
        };
        worker.close().await;

        match self.redact_outcome(&source.0, ended).await? {
            (0, _) => Ok(()),
            (_, output) => Err(CopyError::Failed(output)),
        }
    }

    /// Returns the name of the image that wrote a log, or else of the database's current one. The
    /// replay refuses another major version.
    async fn ensure_server(
        &self,
        (deployment, _): &OwnedVolume,
        note: &WalNote,
    ) -> Result<String, CopyError> {
        let mut image = note.server.image.clone();

        if let Err(error) = self.image_copies.ensure(&image).await {
            let current = note.server.current(&self.member.state(), deployment);
            image = current.ok_or(error)?.image;
            self.image_copies.ensure(&image).await?;
        }
        let found = self.images.find(&image.reference).await?;
        Ok(found.unwrap_or(image.reference))
    }

    fn read_wal(&self, wal: WalStore, replay: &WalReplay, range: &WalRange) -> WalBytes {
        let executor = self.member.executor.clone();
        let source = replay.stream.clone();
        let mut reached = range.start;

        let reads = stream::iter(range.pieces.clone()).map(move |piece| {
            let overlap = (std::mem::replace(&mut reached, piece.end) - piece.start) as usize;
            let wal = wal.clone();
            let source = source.clone();

            executor.spawn_owned(async move {
                let mut bytes = wal.piece(&source, piece).await?;
                bytes.drain(..overlap.min(bytes.len()));
                Ok(bytes)
            })
        });
        WalBytes(reads.buffered(CONCURRENT_READS).boxed())
    }
}

fn unreplayable(error: CopyError) -> CopyError {
    match error {
        CopyError::NoRoom(_) => error,
        _ => CopyError::Failed(format!("cannot replay the write-ahead log: {error}")),
    }
}

#[async_trait]
impl Archive for WalBytes {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        let piece = self.0.next().await?;

        Some(piece.map_err(|error| error.to_string()))
    }
}

impl Drop for LogVolume<'_> {
    fn drop(&mut self) {
        let helpers = self.copier.helpers.clone();
        let name = std::mem::take(&mut self.spec.engine_name);

        // After a failure, the next start of the daemon removes it.
        let discard = async move { drop(helpers.discard(&name).await) };
        self.copier.member.executor.spawn(Box::pin(discard));
    }
}
