//! The files of a volume's write-ahead log in the store.
//!
//! ```text
//! <deployment>/<volume>/wal/<stream>/<day>/<time>-<start>-<end>-<head>   a piece
//! <deployment>/<volume>/wal/<stream>/<day>/note-<time>                   a `WalNote`
//! ```
//!
//! They are compressed and encrypted like the files of saved states, under their paths.

use futures::{StreamExt, TryStreamExt, stream};
use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::cluster::wal_archive::{WalReplay, WalStream};
use jaco_core::time::Timestamp;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::wal_archive::WalNote;
use jaco_core::volumes::wal_archive::pieces::{WalFiles, WalPiece, WalRange, day, note_name};
use jaco_core::volumes::wal_archive::recovery::{WalGoal, WalRetention};

use super::copy_error::CopyError;
use super::state_store::StateStore;
use super::store_files::StoreFiles;

const CONCURRENT_REMOVALS: usize = 16;

/// The streams of one volume.
#[derive(Clone)]
pub(crate) struct WalStore {
    store: StateStore,
    root: String,
}

impl WalStore {
    pub(super) fn new(store: StateStore, (deployment, volume): &OwnedVolume) -> Self {
        Self {
            store,
            root: format!("{deployment}/{volume}/wal"),
        }
    }

    pub(crate) async fn put_piece(
        &self,
        stream: &WalStream,
        piece: WalPiece,
        bytes: Vec<u8>,
    ) -> Result<(), CopyError> {
        let path = self.path(stream, piece.at, &piece.to_string());
        self.store.put(&path, bytes).await
    }

    pub(crate) async fn piece(
        &self,
        stream: &WalStream,
        piece: WalPiece,
    ) -> Result<Vec<u8>, CopyError> {
        let path = self.path(stream, piece.at, &piece.to_string());
        self.store.read(&path).await
    }

    pub(crate) async fn put_note(
        &self,
        stream: &WalStream,
        at: Timestamp,
        note: &WalNote,
    ) -> Result<(), CopyError> {
        let path = self.path(stream, at, &note_name(at));
        self.store.put(&path, serde_json::to_vec(note)?).await
    }

    pub(crate) async fn note(&self, replay: &WalReplay) -> Result<WalNote, CopyError> {
        let path = self.path(&replay.stream, replay.noted_at, &note_name(replay.noted_at));
        Ok(serde_json::from_slice(&self.store.read(&path).await?)?)
    }

    /// Returns the last piece of a stream with its bytes, unless it is missing or damaged.
    pub(crate) async fn last_piece(
        &self,
        stream: &WalStream,
    ) -> Result<Option<(WalPiece, Vec<u8>)>, CopyError> {
        let end = Timestamp(u64::MAX);
        let Some(last) = self.files(stream, end, end).await?.last() else {
            return Ok(None);
        };

        let bytes = unless_damaged(self.piece(stream, last).await)?;
        Ok(bytes.map(|bytes| (last, bytes)))
    }

    /// Returns the data that comes closest to a goal, unless its log adds nothing to the backup.
    pub(crate) async fn recover(
        &self,
        goal: &WalGoal,
    ) -> Result<Option<VolumeSnapshot>, CopyError> {
        let files = self.files(&goal.stream, goal.base.at, goal.until).await?;
        let Some(replay) = goal.replay(&files) else {
            return Ok(None);
        };

        let note = unless_damaged(self.note(&replay).await)?;
        Ok(note.map(|note| note.describe(&goal.base, replay)))
    }

    /// Returns the time after which a stream lacks a piece or its notes, unless it is complete from
    /// `since` on.
    pub(crate) async fn first_gap(
        &self,
        stream: &WalStream,
        since: Timestamp,
    ) -> Result<Option<Timestamp>, CopyError> {
        let find = async || {
            let files = self.files(stream, since, Timestamp(u64::MAX)).await?;
            Ok::<_, CopyError>(files.first_gap(stream, since))
        };

        // A listing can miss one of the pieces that are written during it.
        match find().await? {
            Some(_) => find().await,
            None => Ok(None),
        }
    }

    /// Returns the pieces of a replay, which the store must still have.
    pub(crate) async fn range(&self, replay: &WalReplay) -> Result<WalRange, CopyError> {
        let stream = &replay.stream;
        let files = self.files(stream, replay.base_at, replay.until).await?;

        files
            .range(stream, replay.base_at, replay.until)
            .filter(|range| range.complete_at >= replay.until)
            .ok_or_else(|| CopyError::Failed("the store no longer has all of it".to_owned()))
    }

    /// Removes the days that no backup needs.
    pub(crate) async fn expire(&self, retention: &WalRetention<'_>) -> Result<(), CopyError> {
        let files = StoreFiles(&*self.store.files);

        for name in files.folders(&self.root).await? {
            for day in retention.expired(&name, &self.days(&name).await?) {
                let folder = format!("{}/{name}/{day}", self.root);
                let names = files.names(&folder).await?;
                let paths = Vec::from_iter(names.iter().map(|name| format!("{folder}/{name}")));

                stream::iter(paths)
                    .map(|path| async move { self.store.remove(&path).await })
                    .buffer_unordered(CONCURRENT_REMOVALS)
                    .try_collect::<()>()
                    .await?;
            }
        }
        Ok(())
    }

    /// Lists as few days as span the two times. A busy day has 17,280 files.
    async fn files(
        &self,
        stream: &WalStream,
        from: Timestamp,
        until: Timestamp,
    ) -> Result<WalFiles, CopyError> {
        let store = StoreFiles(&*self.store.files);
        let folder = |day: &str| format!("{}/{stream}/{day}", self.root);
        let mut earlier = self.days(&stream.to_string()).await?;
        let later = earlier.split_off(earlier.partition_point(|other| *other <= day(from)));

        let mut files = WalFiles::default();
        while !files.begins_by(from)
            && let Some(day) = earlier.pop()
        {
            files.add(&store.names(&folder(&day)).await?);
        }
        for day in later {
            if !files.reaches(until) {
                files.add(&store.names(&folder(&day)).await?);
            }
        }
        Ok(files)
    }

    async fn days(&self, stream: &str) -> Result<Vec<String>, CopyError> {
        let folder = format!("{}/{stream}", self.root);
        let mut days = StoreFiles(&*self.store.files).folders(&folder).await?;

        days.sort();
        Ok(days)
    }

    fn path(&self, stream: &WalStream, at: Timestamp, name: &str) -> String {
        format!("{}/{stream}/{}/{name}", self.root, day(at))
    }
}

fn unless_damaged<T>(read: Result<T, CopyError>) -> Result<Option<T>, CopyError> {
    match read {
        Err(CopyError::Damaged(_)) => Ok(None),
        read => read.map(Some),
    }
}
