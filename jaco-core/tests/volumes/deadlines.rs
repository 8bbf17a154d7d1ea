//! The deadline and the last error of a stop or a pause for a copy.

use std::time::Duration;

use jaco_core::cluster::copy_delays::{CopyDelay, CopyPurpose};
use jaco_core::cluster::volume_copies::{CopyEvent, TransferStage};
use jaco_core::status::verdict::verdict;
use jaco_testkit::builders::Cluster;

use super::undo::{COMPOSE, SETTINGS, end_stage, migrated};
use crate::support::copies::{VOLUME, report, transfer};
use crate::support::updates::{deployed, run, serving, update};

const MINUTE: Duration = Duration::from_secs(60);

fn work(cluster: &mut Cluster, purpose: CopyPurpose, delay: CopyDelay) {
    let event = CopyEvent::Working {
        volumes: [VOLUME.to_owned()].into(),
        purpose,
        delay,
    };
    let node = cluster
        .state
        .holders(&"shop".into(), VOLUME)
        .next()
        .cloned();
    report(cluster, &node.unwrap(), event).unwrap();
}

fn unavailable() -> CopyDelay {
    CopyDelay {
        error: Some("server returned 503".to_owned()),
        paused_until: None,
    }
}

fn messages(cluster: &Cluster) -> String {
    let conditions = verdict(&cluster.state, &cluster.state.deployments["shop"]).conditions;
    Vec::from_iter(conditions.into_iter().map(|condition| condition.message)).join("\n")
}

/// Returns a cluster whose database is stopped for a restore.
fn stopped() -> Cluster {
    let mut cluster = migrated();
    super::undo::undo(&mut cluster, 1).unwrap();
    end_stage(&mut cluster, None);

    assert_eq!(transfer(&cluster).unwrap().1.stage, TransferStage::Stopping);
    cluster
}

fn is_abandoned(cluster: &mut Cluster) -> bool {
    let (transfer, running) = transfer(cluster).unwrap();
    report(cluster, &running.to, CopyEvent::Overdue { transfer }).is_ok()
}

#[test]
fn service_resumes_after_a_minute_of_store_errors() {
    let mut cluster = stopped();
    for _ in 0..20 {
        work(&mut cluster, CopyPurpose::Transfer, CopyDelay::default());
        cluster.now = cluster.now + MINUTE / 2;
        assert!(
            !is_abandoned(&mut cluster),
            "progress postpones the deadline"
        );
    }

    work(&mut cluster, CopyPurpose::Transfer, unavailable());
    let shown = messages(&cluster);
    assert!(
        shown.contains("resumes on its unchanged data at"),
        "{shown}"
    );
    assert!(shown.contains("server returned 503"), "{shown}");

    cluster.now = cluster.now + MINUTE / 2;
    assert!(is_abandoned(&mut cluster));
    run(&mut cluster);
    assert_eq!(serving(&cluster, "db"), ["db:1"]);
}

#[test]
fn restore_that_replaces_the_data_has_no_deadline() {
    let mut cluster = stopped();
    end_stage(&mut cluster, None);
    work(&mut cluster, CopyPurpose::Transfer, unavailable());

    cluster.now = cluster.now + MINUTE * 60;
    assert!(!is_abandoned(&mut cluster));
}

#[test]
fn wait_for_a_snapshot_shows_the_error_and_the_pause() {
    let mut cluster = deployed(SETTINGS, COMPOSE);
    update(&mut cluster, SETTINGS, COMPOSE, 2);

    let delay = CopyDelay {
        paused_until: Some(cluster.now + MINUTE),
        ..unavailable()
    };
    work(&mut cluster, CopyPurpose::Backup, delay);
    let shown = messages(&cluster);
    assert!(
        shown.contains("the store is failing: server returned 503"),
        "{shown}"
    );
    assert!(shown.contains("are paused for its backup"), "{shown}");
}
