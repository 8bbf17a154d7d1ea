//! The contract of `LogArchive`.

use std::io::{self, ErrorKind};
use std::ops::Range;

use jaco_core::node::containers::log_archive::{
    LogCursor, LogOrigin, LogSegment, SegmentFilter, SegmentUpdate,
};
use jaco_core::ports::LogArchive;
use jaco_core::ports::container_logs::LogLine;
use jaco_core::time::Timestamp;

const START_MILLIS: u64 = 1_700_000_000_000;

/// Runs all checks of the contract on an empty archive.
pub async fn suite(archive: &dyn LogArchive) {
    let checks = async {
        append_extends_a_segment(archive).await?;
        gap_or_overlap_changes_nothing(archive).await?;
        filter_selects_segments(archive).await?;
        removal_can_be_repeated(archive).await
    };
    checks.await.expect("the disk works");
}

/// Returns the update that adds the lines with these numbers to a deployment's only segment.
pub(super) fn update(deployment: &str, numbers: Range<usize>) -> SegmentUpdate {
    let segment = LogSegment {
        gap: None,
        origin: LogOrigin {
            deployment: deployment.into(),
            service: "web".into(),
            replica: "web-1".into(),
            node: "n1".into(),
            container: deployment.to_owned(),
        },
        number: 0,
        first: Timestamp(START_MILLIS),
        end: LogCursor::default(),
        lines: numbers.end,
        text_bytes: numbers.end * "line 0".len(),
        stored_bytes: 0,
    };
    let line = |number: usize| LogLine {
        at: Some(Timestamp(START_MILLIS + number as u64)),
        stderr: number == 1,
        text: format!("line {number}"),
    };

    SegmentUpdate {
        segment,
        lines: numbers.map(line).collect(),
    }
}

async fn append_extends_a_segment(archive: &dyn LogArchive) -> io::Result<()> {
    archive.append(update("shop", 0..2)).await?;
    archive.append(update("shop", 2..5)).await?;

    assert_holds_only(archive, update("shop", 0..5)).await
}

async fn gap_or_overlap_changes_nothing(archive: &dyn LogArchive) -> io::Result<()> {
    for (deployment, numbers) in [("shop", 6..8), ("shop", 2..5), ("blog", 1..2)] {
        let appended = archive.append(update(deployment, numbers)).await;
        assert_eq!(
            appended.map_err(|error| error.kind()),
            Err(ErrorKind::InvalidInput)
        );
    }

    archive.rescan().await?;
    assert_holds_only(archive, update("shop", 0..5)).await
}

async fn filter_selects_segments(archive: &dyn LogArchive) -> io::Result<()> {
    archive.append(update("blog", 0..1)).await?;
    let mut filter = SegmentFilter::default();
    assert_eq!(archive.segments(&filter).await?.len(), 2);

    filter.deployment = Some("blog".into());
    let selected = archive.segments(&filter).await?;
    assert_eq!(selected.len(), 1);
    assert_eq!(selected[0].origin.deployment.as_str(), "blog");

    filter.node = Some("n2".into());
    assert!(archive.segments(&filter).await?.is_empty());
    Ok(())
}

async fn removal_can_be_repeated(archive: &dyn LogArchive) -> io::Result<()> {
    let all = SegmentFilter::default();
    for segment in archive.segments(&all).await? {
        let id = segment.id();
        assert!(archive.lines(&id).await?.is_some());

        for _ in 0..2 {
            archive.remove(&id).await?;
            assert_eq!(archive.lines(&id).await?, None);
        }
    }

    archive.rescan().await?;
    assert!(archive.segments(&all).await?.is_empty());
    Ok(())
}

async fn assert_holds_only(archive: &dyn LogArchive, expected: SegmentUpdate) -> io::Result<()> {
    let SegmentUpdate { mut segment, lines } = expected;
    assert_eq!(archive.lines(&segment.id()).await?, Some(lines));

    // The size depends on the compression.
    let stored = archive.segments(&SegmentFilter::default()).await?;
    segment.stored_bytes = stored[0].stored_bytes;
    assert!(segment.stored_bytes > 0);
    assert_eq!(stored, [segment]);
    Ok(())
}
