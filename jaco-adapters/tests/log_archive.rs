//! The log archive compresses segments, finds them after a restart, and survives a bad disk.

use std::io::ErrorKind;
use std::sync::Arc;

use jaco_adapters::log_archive::ZstdLogArchive;
use jaco_core::node::containers::log_archive::{
    LogCursor, LogOrigin, LogSegment, SegmentFilter, SegmentUpdate, SegmentWriter,
};
use jaco_core::ports::container_logs::LogLine;
use jaco_core::ports::{BlobStore, LogArchive};
use jaco_core::time::Timestamp;
use jaco_testkit::contract;
use jaco_testkit::fakes::{FakeBlobStore, FakeDisk};

fn lines(count: u64) -> Vec<LogLine> {
    let line = |number| LogLine {
        at: Some(Timestamp(1_700_000_000_000 + number)),
        stderr: number % 2 == 0,
        text: format!("GET /orders/{number} was answered with status 200 after a short while"),
    };
    (0..count).map(line).collect()
}

async fn segments(archive: &ZstdLogArchive) -> Vec<LogSegment> {
    archive.segments(&SegmentFilter::default()).await.unwrap()
}

/// Returns the update that extends the archive to the first `count` lines.
async fn update(archive: &ZstdLogArchive, count: u64) -> SegmentUpdate {
    let origin = LogOrigin {
        deployment: "shop".into(),
        service: "web".into(),
        replica: "shop-web-1".into(),
        node: "n1".into(),
        container: "0123456789ab".to_owned(),
    };
    let mut writer = SegmentWriter::resume(origin, segments(archive).await, LogCursor::default());
    for line in lines(count) {
        assert!(writer.push(line).is_none());
    }
    writer.finish().unwrap()
}

#[tokio::test]
async fn segment_grows_and_survives_a_restart() {
    let (store, disk) = (Arc::<FakeBlobStore>::default(), Arc::<FakeDisk>::default());
    let archive = ZstdLogArchive::new(store.clone(), disk.clone());
    archive.append(update(&archive, 10).await).await.unwrap();
    let outdated = store.blobs.lock().clone();
    archive.append(update(&archive, 2_000).await).await.unwrap();
    assert_eq!(store.blobs.lock().len(), 1);

    // A crash left the earlier version behind, and a damaged file.
    store.blobs.lock().extend(outdated);
    store.put(b"damaged\n".to_vec()).await.unwrap();
    let archive = ZstdLogArchive::new(store.clone(), disk);
    let segment = segments(&archive).await.remove(0);
    assert_eq!(store.blobs.lock().len(), 1);
    assert!(segment.stored_bytes * 4 < segment.text_bytes as u64);
    let id = segment.id();
    assert_eq!(archive.lines(&id).await.unwrap(), Some(lines(2_000)));

    archive.remove(&id).await.unwrap();
    assert!(store.blobs.lock().is_empty());
}

#[tokio::test]
async fn failed_append_changes_nothing() {
    let (store, disk) = (Arc::<FakeBlobStore>::default(), Arc::<FakeDisk>::default());
    let archive = ZstdLogArchive::new(store.clone(), disk.clone());
    archive.append(update(&archive, 10).await).await.unwrap();

    // An operator deletes the files between two updates.
    let next = update(&archive, 20).await;
    store.blobs.lock().clear();
    let error = archive.append(next).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    archive.rescan().await.unwrap();
    assert!(segments(&archive).await.is_empty());

    disk.fill();
    let error = archive.append(update(&archive, 20).await).await;
    assert_eq!(error.unwrap_err().kind(), ErrorKind::StorageFull);
    assert!(store.blobs.lock().is_empty());
}

#[tokio::test]
async fn zstd_archive_meets_the_contract() {
    let archive = ZstdLogArchive::new(Arc::<FakeBlobStore>::default(), Arc::<FakeDisk>::default());
    contract::log_archive::suite(&archive).await;
}
