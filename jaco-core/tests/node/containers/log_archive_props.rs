//! The log archive stores each line once, stays within its limits, and has a copy on another node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::id::NodeName;
use jaco_core::node::containers::log_archive::{
    LogCursor, LogOrigin, LogSegment, MAX_ARCHIVE_BYTES, MAX_SERVICE_BYTES, RETENTION,
    SEGMENT_BYTES, SegmentUpdate, SegmentWriter, copy_source, expired, followed, to_copy,
};
use jaco_core::node::view::log_sources::{HeldSegment, LogScope, best_copies, sources};
use jaco_core::node::view::logs::{select, select_removed};
use jaco_core::ports::container_logs::LogLine;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, deployment, service};
use proptest::prelude::*;

const MIB: u64 = 1 << 20;

fn shop(nodes: usize) -> Cluster {
    let mut cluster = Cluster::of(nodes);
    let spec = deployment("shop", [("web", service(1, "a"))]);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    cluster
}

fn origin(service: &str) -> LogOrigin {
    LogOrigin {
        deployment: "shop".into(),
        service: service.into(),
        replica: format!("shop-{service}-1").into(),
        node: "n1".into(),
        container: service.to_owned(),
    }
}

/// Builds a segment of one MiB whose lines are from the instant `at`.
fn segment(service: &str, at: u64) -> LogSegment {
    let at = Timestamp(at);
    LogSegment {
        origin: origin(service),
        number: 0,
        first: at,
        end: LogCursor { at, lines: 10 },
        lines: 10,
        text_bytes: 100,
        stored_bytes: MIB,
        gap: None,
    }
}

fn line(at: u64, text: String) -> LogLine {
    LogLine {
        at: Some(Timestamp(at)),
        stderr: false,
        text,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn repeated_reads_archive_every_line_once(
        // Each line: milliseconds since the previous one, its length, and whether a read follows.
        written in prop::collection::vec((0..2_u64, 0..16_000_usize, any::<bool>()), 1..200),
    ) {
        let mut stored: BTreeMap<_, SegmentUpdate> = BTreeMap::new();
        let (mut log, mut now) = (Vec::new(), 1);
        for (number, (pause, length, is_read)) in written.iter().enumerate() {
            now += pause;
            log.push(line(now, format!("{number}{}", "x".repeat(*length))));
            if !is_read && number + 1 < written.len() {
                continue;
            }
            let segments = stored.values().map(|it| it.segment.clone()).collect();
            let mut writer = SegmentWriter::resume(origin("web"), segments, LogCursor::default());
            let since = Some(writer.since());
            let read = log.iter().filter(|line| line.at >= since);
            let mut updates: Vec<_> = read.filter_map(|line| writer.push(line.clone())).collect();
            updates.extend(writer.finish());
            for mut update in updates {
                let old = stored.remove(&update.segment.order());
                update.lines.splice(..0, old.into_iter().flat_map(|old| old.lines));
                prop_assert_eq!(update.lines.len(), update.segment.lines);
                prop_assert!(update.segment.text_bytes < 2 * SEGMENT_BYTES);
                stored.insert(update.segment.order(), update);
            }
        }
        let archived: Vec<LogLine> = stored.into_values().flat_map(|it| it.lines).collect();
        prop_assert!(archived == log);
    }

    #[test]
    fn archive_keeps_the_newest_segments_within_limits(
        counts in prop::collection::vec(1..60_u64, 1..20),
    ) {
        let state = shop(1).state;
        let mut all = vec![segment("quiet", 0)];
        for (service, count) in counts.iter().enumerate() {
            all.extend((1..=*count).map(|at| segment(&service.to_string(), at)));
        }
        let removed = expired(&state, &all, Timestamp(100));
        let kept: Vec<_> = all.iter().filter(|it| !removed.contains(&it.id())).cloned().collect();
        prop_assert_eq!(&kept[0].origin, &origin("quiet"));
        let possible: u64 = counts.iter().map(|it| (it * MIB).min(MAX_SERVICE_BYTES)).sum();
        prop_assert_eq!(kept.len() as u64 * MIB, (possible + MIB).min(MAX_ARCHIVE_BYTES));
        for (service, count) in counts.iter().enumerate() {
            let own = kept.iter().filter(|it| it.origin == origin(&service.to_string()));
            let times: Vec<u64> = own.map(|it| it.first.0).collect();
            prop_assert!(times.len() as u64 * MIB <= MAX_SERVICE_BYTES);
            prop_assert_eq!(times[0] + times.len() as u64 - 1, *count);
        }
        // A node does not copy again what it has removed.
        prop_assert!(to_copy(&state, &kept, &all, Timestamp(100)).is_empty());
    }
}

#[test]
fn removed_segment_is_not_archived_again() {
    let archived = LogCursor {
        at: Timestamp(5),
        lines: 1,
    };
    let mut writer = SegmentWriter::resume(origin("web"), Vec::new(), archived);
    for text in ["old".to_owned(), "é".repeat(20_000)] {
        assert_eq!(writer.push(line(5, text)), None);
    }
    assert_eq!(writer.finish().unwrap().lines, [line(5, "é".repeat(8192))]);
}

#[test]
fn old_logs_and_those_of_deleted_deployments_expire() {
    let state = shop(1).state;
    let mut deleted = segment("db", 2);
    deleted.origin.deployment = "blog".into();
    let all = [segment("web", 1), segment("web", 2), deleted];
    let now = Timestamp(1) + RETENTION + Duration::from_millis(1);
    let expected = BTreeSet::from([all[0].id(), all[2].id()]);
    assert_eq!(expired(&state, &all, now), expected);
}

#[test]
fn each_reachable_node_is_copied_by_one_other() {
    let mut cluster = shop(3);
    let source = |cluster: &Cluster, node: &str| {
        copy_source(&cluster.state, &NodeName::new(node)).map(|it| it.name.to_string())
    };
    let ring = ["n1", "n2", "n3"].map(|node| source(&cluster, node).unwrap());
    assert_eq!(ring, ["n3", "n1", "n2"]);
    cluster.must(Command::NodeCondition {
        node: "n2".into(),
        condition: NodeCondition::Unreachable,
    });
    assert_eq!(source(&cluster, "n3").unwrap(), "n1");
    assert_eq!(source(&shop(1), "n1"), None);

    let (stored, mut grown) = (segment("web", 1), segment("web", 1));
    grown.lines = 25;
    let offered = [grown, segment("web", 2)];
    let wanted = to_copy(&cluster.state, &[stored], &offered, Timestamp(3));
    assert_eq!(wanted, [(&offered[1], 0), (&offered[0], 10)]);
}

#[test]
fn scope_selects_current_or_removed_containers() {
    let state = shop(1).state;
    let mut current = segment("web", 3);
    current.origin = followed(&state, &"n1".into()).remove(0);
    let mut stale = segment("web", 1);
    stale.lines = 4;
    let held = [stale, current, segment("web", 1), segment("gone", 2)].map(|segment| HeldSegment {
        holder: "n1".into(),
        segment,
    });
    let held = best_copies(held.into());
    let read = |selection, scope| -> Vec<String> {
        let found = sources(&state.deployments["shop"], &selection, scope, &held);
        let describe = |it: jaco_core::node::view::log_sources::LogSource| {
            let lines: usize = it.segments.iter().map(|it| it.segment.lines).sum();
            format!("{} {lines} {}", it.replica, it.is_live)
        };
        found.into_iter().map(describe).collect()
    };
    let target = |service| select(&state, "shop", service, None).unwrap();
    let previous = ["shop-gone-1 10 false", "shop-web-1 10 false"];
    assert_eq!(read(target(""), LogScope::Previous), previous);
    assert_eq!(read(target("web"), LogScope::All), ["shop-web-1 10 true"]);
    let removed = select_removed(&state, "shop-gone-1").remove(0);
    assert_eq!(read(removed, LogScope::All), ["shop-gone-1 10 false"]);
    assert!(select_removed(&state, "shopping-web-1").is_empty());
}

#[test]
fn deployment_with_many_services_displaces_no_other() {
    let mut cluster = shop(1);
    cluster
        .deploy(deployment("blog", [("web", service(1, "a"))]))
        .unwrap();
    let now = cluster.now;

    let many = (0..MAX_ARCHIVE_BYTES / MIB).map(|number| segment(&format!("s{number}"), now.0));
    let mut few: Vec<LogSegment> = (0..10).map(|age| segment("web", now.0 - age)).collect();
    for segment in &mut few {
        segment.origin.deployment = "blog".into();
    }

    let all: Vec<LogSegment> = many.chain(few.clone()).collect();
    let removed = expired(&cluster.state, &all, now);
    assert_eq!(removed.len(), few.len());
    assert!(few.iter().all(|segment| !removed.contains(&segment.id())));
}

#[test]
fn full_segments_are_numbered_in_sequence() {
    let mut full = segment("web", 1);
    full.number = 4;
    full.text_bytes = SEGMENT_BYTES;
    let mut writer = SegmentWriter::resume(origin("web"), vec![full], LogCursor::default());

    let numbers = [2, 3].map(|at| {
        let update = (0..SEGMENT_BYTES).find_map(|_| writer.push(line(at, "x".repeat(1_000))));
        update.unwrap().segment.number
    });

    assert_eq!(numbers, [5, 6]);
}

#[test]
fn read_that_does_not_reach_the_archive_leaves_a_gap() {
    let gaps = |stored: Vec<LogSegment>, first: u64| {
        let mut writer = SegmentWriter::resume(origin("web"), stored, LogCursor::default());
        if writer.lacks_start() {
            writer.begin_at(Some(Timestamp(100)));
        }
        for at in first..first + 20 {
            assert_eq!(writer.push(line(at, "x".into())), None);
        }

        let gap = writer.finish().unwrap().segment.gap;
        gap.map(|gap| (gap.after.0, gap.before.unwrap().0))
    };

    assert_eq!(gaps(vec![segment("web", 100)], 500), Some((100, 500)));
    assert_eq!(gaps(vec![segment("web", 100)], 100), None);
    assert_eq!(gaps(Vec::new(), 500), Some((0, 500)));
    assert_eq!(gaps(Vec::new(), 100), None);
}
