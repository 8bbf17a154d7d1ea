//! Tests of the log and state on disk: openraft's own test suite, and power loss.

use std::sync::{Arc, Mutex, MutexGuard};

use jaco_adapters::raft::{LogStore, RaftRecord, StateMachine, Types};
use jaco_adapters::seal::AesSealer;
use jaco_core::cluster::ClusterState;
use jaco_core::ports::{Keyring, Sealer};
use jaco_core::time::Timestamp;
use openraft::StorageError;
use openraft::alias::{EntryOf, LeaderIdOf, LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::vote::RaftLeaderId;
use proptest::prelude::*;
use redb::{BackendError, Database, StorageBackend};
use tempfile::TempDir;

fn sealer() -> Arc<dyn Sealer> {
    Arc::new(AesSealer::new(&[7; 32]))
}

struct Builder;

impl StoreBuilder<Types, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<Types>> {
        let dir = TempDir::new().unwrap();
        let db = Database::create(dir.path().join("log.redb")).unwrap();
        let store = LogStore::new(db, sealer()).unwrap();
        let machine = StateMachine::open(dir.path(), sealer()).unwrap();
        Ok((dir, store, machine))
    }
}

/// The suite starts its own runtime for each of its tests.
#[test]
fn store_passes_openraft_suite() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let suite = Suite::<Types, LogStore, StateMachine, Builder, TempDir>::test_all(Builder);
    runtime.block_on(suite).unwrap();
}

/// A simulated disk that, on power loss, keeps synced data and an arbitrary part of unsynced data.
#[derive(Clone, Debug, Default)]
struct Disk(Arc<Mutex<Platters>>);

#[derive(Debug, Default)]
struct Platters {
    seen: Vec<u8>,
    synced: Vec<u8>,
    unsynced: Vec<(usize, Vec<u8>)>,
    /// Number of modifying calls before the disk starts to fail, or `None` if it never fails.
    fails_after: Option<usize>,
}

impl Disk {
    /// Returns the disk after a power loss. Of each unsynced write, only a prefix survives, whose
    /// length is determined by `shares`.
    fn after_power_loss(&self, shares: &[u8]) -> Disk {
        let platters = self.0.lock().unwrap();
        let mut left = platters.synced.clone();
        for (i, (offset, data)) in platters.unsynced.iter().enumerate() {
            let share = usize::from(shares[i % shares.len()]);
            let kept = data.len() * share / 255;
            let end = offset + kept;
            if left.len() < end {
                left.resize(end, 0);
            }
            left[*offset..end].copy_from_slice(&data[..kept]);
        }
        Disk(Arc::new(Mutex::new(Platters {
            seen: left.clone(),
            synced: left,
            unsynced: Vec::new(),
            fails_after: None,
        })))
    }

    /// Returns the contents for modification, unless the disk fails now. Once it has failed, it
    /// always fails.
    fn change(&self) -> std::io::Result<MutexGuard<'_, Platters>> {
        let mut platters = self.0.lock().unwrap();
        match &mut platters.fails_after {
            Some(0) => Err(std::io::Error::other("simulated disk failure")),
            Some(left) => {
                *left -= 1;
                Ok(platters)
            }
            None => Ok(platters),
        }
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.lock().unwrap().seen.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let offset = usize::try_from(offset).unwrap();
        out.copy_from_slice(&self.0.lock().unwrap().seen[offset..offset + out.len()]);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let len = usize::try_from(len).unwrap();
        let mut platters = self.change()?;
        platters.seen.resize(len, 0);
        platters.synced.resize(len, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut platters = self.change()?;
        platters.synced = platters.seen.clone();
        platters.unsynced.clear();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let offset = usize::try_from(offset).unwrap();
        let mut platters = self.change()?;
        platters.seen[offset..offset + data.len()].copy_from_slice(data);
        platters.unsynced.push((offset, data.to_vec()));
        Ok(())
    }
}

fn open(disk: &Disk) -> LogStore {
    let db = Database::builder()
        .create_with_backend(disk.clone())
        .unwrap();
    LogStore::new(db, sealer()).unwrap()
}

fn entry(index: u64) -> EntryOf<Types> {
    let leader = LeaderIdOf::<Types>::new(1, 1);
    EntryOf::<Types>::new_normal(LogIdOf::<Types>::new(leader, index), record(index, 0))
}

/// Returns a record that changes the state of `index`, with about `bytes` of padding.
fn record(index: u64, bytes: usize) -> RaftRecord {
    let mut after = ClusterState::default();
    after
        .revoked_serials
        .insert("a".repeat(bytes), Timestamp(index));

    RaftRecord::from(
        &jaco_core::log::entries(&ClusterState::default(), &after, Timestamp(index))[0],
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Writes `acknowledged` entries, then loses power while writing more.
    #[test]
    fn acknowledged_entries_survive_power_loss(
        acknowledged in 1u64..20,
        shares in prop::collection::vec(any::<u8>(), 1..8),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let disk = Disk::default();
            let mut store = open(&disk);
            let vote = VoteOf::<Types>::new_committed(1, 1);
            store.save_vote(&vote).await.unwrap();
            for index in 0..acknowledged {
                store.append([entry(index)], IOFlushed::noop()).await.unwrap();
            }
            // Leave unsynced state: a value that may be lost, and a file that is never closed
            // cleanly.
            let committed = Some(entry(acknowledged - 1).log_id);
            store.save_committed(committed).await.unwrap();
            let mut again = open(&disk.after_power_loss(&shares));
            assert_eq!(again.read_vote().await.unwrap(), Some(vote));
            let entries = again.try_get_log_entries(0..acknowledged).await.unwrap();
            assert_eq!(entries.len() as u64, acknowledged);
            for (index, read) in entries.iter().enumerate() {
                let expected = serde_json::to_value(entry(index as u64)).unwrap();
                assert_eq!(serde_json::to_value(read).unwrap(), expected);
            }
        });
    }
}

/// Fails the disk at each call in turn. Entries that were acknowledged earlier must survive, and
/// the affected write must return an error.
#[tokio::test]
async fn regression_disk_failure_keeps_acknowledged_entries() {
    for fails_after in 0.. {
        let disk = Disk::default();
        let mut store = open(&disk);
        disk.0.lock().unwrap().fails_after = Some(fails_after);
        let vote = VoteOf::<Types>::new_committed(1, 1);
        let voted = store.save_vote(&vote).await.is_ok();
        let mut acknowledged = 0;
        for index in 0..5 {
            match store.append([entry(index)], IOFlushed::noop()).await {
                Ok(()) => acknowledged += 1,
                Err(_) => break,
            }
        }
        let is_whole = voted && acknowledged == 5;
        drop(store);
        let mut again = open(&disk.after_power_loss(&[0]));
        if voted {
            assert_eq!(again.read_vote().await.unwrap(), Some(vote));
        }
        let entries = again.try_get_log_entries(0..acknowledged).await.unwrap();
        assert_eq!(
            entries.len() as u64,
            acknowledged,
            "after {fails_after} calls"
        );
        if is_whole {
            return assert!(fails_after > 10, "the failure was never triggered");
        }
    }
}

#[tokio::test]
async fn log_with_different_state_key_is_rejected() {
    let disk = Disk::default();
    open(&disk)
        .append([entry(0)], IOFlushed::noop())
        .await
        .unwrap();
    let db = Database::builder()
        .create_with_backend(disk.after_power_loss(&[255]))
        .unwrap();
    let other: Arc<dyn Sealer> = Arc::new(AesSealer::new(&[8; 32]));
    let mut store = LogStore::new(db, other).unwrap();
    let error = store.get_log_state().await.unwrap_err().to_string();
    assert!(error.contains("wrong state key"), "{error}");
}

#[tokio::test]
async fn follower_batch_fits_in_one_message() {
    let dir = TempDir::new().unwrap();
    let db = Database::create(dir.path().join("log.redb")).unwrap();
    let mut store = LogStore::new(db, sealer()).unwrap();
    let large = |index: u64| {
        let leader = LeaderIdOf::<Types>::new(1, 1);
        let record = serde_json::json!({"at": index, "changes": "n".repeat(3 << 20)});
        let record: RaftRecord = serde_json::from_str(&record.to_string()).unwrap();
        EntryOf::<Types>::new_normal(LogIdOf::<Types>::new(leader, index), record)
    };
    store
        .append((1..=6).map(large), IOFlushed::noop())
        .await
        .unwrap();
    let batch = store.limited_get_log_entries(1, 7).await.unwrap();
    assert!((1..=2).contains(&batch.len()), "{} entries", batch.len());
    assert_eq!(store.try_get_log_entries(1..7).await.unwrap().len(), 6);
}

#[tokio::test]
async fn reencrypted_log_opens_only_with_new_key() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("log.redb");
    let sealer = Arc::new(AesSealer::new(&[7; 32]));
    let db = Database::create(&file).unwrap();
    let mut store = LogStore::new(db, Arc::clone(&sealer) as _).unwrap();
    store
        .append((1..=20).map(entry), IOFlushed::noop())
        .await
        .unwrap();
    sealer.use_keys(&[8; 32], &[[7; 32]]);
    let writer = tokio::spawn({
        let mut store = store.clone();
        async move {
            for index in 21..=200 {
                store
                    .append([entry(index)], IOFlushed::noop())
                    .await
                    .unwrap();
            }
        }
    });
    let (resealing, log) = (store.clone(), file.clone());
    let resealed = tokio::task::spawn_blocking(move || resealing.reseal(&log));
    resealed.await.unwrap().unwrap();
    writer.await.unwrap();
    let before = store.try_get_log_entries(0..).await.unwrap();
    assert_eq!(before.len(), 200);
    drop(store);
    let reopen = |key: u8| {
        let db = Database::open(&file).unwrap();
        LogStore::new(db, Arc::new(AesSealer::new(&[key; 32]))).unwrap()
    };
    assert!(reopen(7).try_get_log_entries(0..).await.is_err());
    let after = reopen(8).try_get_log_entries(0..).await.unwrap();
    assert_eq!(
        serde_json::to_value(after).unwrap(),
        serde_json::to_value(before).unwrap()
    );
}
