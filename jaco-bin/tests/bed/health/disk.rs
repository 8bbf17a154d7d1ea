//! A full disk takes one member out temporarily and loses no writes.

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::{apply, bed, deploy_web, leader, refusal};

const DISK: usize = 64 << 20;

/// Applies a revision of a few hundred kilobytes that runs no replicas.
fn write(bed: &Bed, host: &Host, project: &Project, number: usize) -> bool {
    let image = bed.image("web:1");
    let filler = "x".repeat(200_000);
    let compose = format!(
        "services:\n  web:\n    image: {image}\n    environment: {{N: \"{number}\", F: {filler}}}\n"
    );
    project.write("compose.yaml", &compose).unwrap();
    host.jaco(&["apply", &project.path("jaco.yaml"), "--no-wait"])
        .is_ok_and(|output| output.status.success())
}

fn revision(host: &Host) -> u64 {
    let status = host.jaco_json(&["status", "log"]).unwrap_or_default();
    status["deployments"][0]["applied_revision"]
        .as_u64()
        .unwrap_or_default()
}

fn is_ready(host: &Host, name: &str) -> bool {
    let nodes = host.jaco_json(&["node", "list"]).unwrap_or_default();
    let nodes = nodes["nodes"].as_array().cloned().unwrap_or_default();
    let named = |node: &&Value| node["hostname"] == name;
    nodes
        .iter()
        .find(named)
        .is_some_and(|node| node["status"] == "ready")
}

#[test]
fn regression_full_disk_loses_no_write_and_member_rejoins() {
    let bed = bed("disk", 3);
    for host in bed.hosts() {
        host.daemon().limit_disk(DISK).unwrap();
    }
    bed.form_cluster().unwrap();
    let web = Project::new("web").unwrap();
    deploy_web(&bed, &web, 3);
    apply(bed.host(1), &web);
    let log = Project::new("log").unwrap();
    log.write(
        "jaco.yaml",
        "deployment: log\nservices: [{name: web, replicas: 0}]\n",
    )
    .unwrap();
    for round in 0..2 {
        // Fill the leader's disk first, then a follower's.
        let mut leads = 0;
        poll_until(SOON, "there is a leader", || {
            leads = leader(&bed).unwrap_or_default();
            leads > 0
        })
        .unwrap();
        let full = bed.host(if round == 0 { leads } else { leads % 3 + 1 });
        let other = bed.host(full.index() % 3 + 1);
        let before = revision(other);
        let filler = full.daemon().fill_disk().unwrap();
        let mut done = 0;
        poll_until(SOON * 6, "its daemon exits", || {
            done += u64::from(write(&bed, other, &log, round * 1000 + done as usize));
            full.daemon().pid().is_none()
        })
        .unwrap();
        assert!(full.daemon().log_tail(50).contains("raft storage failed"));
        // Restart it, as its service manager would.
        full.daemon().start().unwrap();
        let error = refusal(full, &["cluster", "status"]);
        assert_eq!(error["code"], "storage_failed", "{error}");
        let visit = || {
            full.http_get("web.example.com", "127.0.0.1:80", "/")
                .is_ok_and(|it| it.status == 200)
        };
        poll_until(SOON * 2, "it serves clients", visit).unwrap();
        // A write that timed out may still commit. Repeating it creates no second revision.
        let is_written = || write(&bed, other, &log, round * 1000 + done as usize);
        poll_until(SOON, "a write is acknowledged", is_written).unwrap();
        done += 1;
        assert_eq!(
            revision(other),
            before + done,
            "the other members accept writes"
        );
        poll_until(SOON, "the others name the disk", || {
            let doctor = other.jaco(&["doctor"]).unwrap();
            String::from_utf8_lossy(&doctor.stdout).contains("its disk is full")
        })
        .unwrap();
        std::fs::remove_file(filler).unwrap();
        poll_until(SOON * 3, "it rejoins by itself", || {
            is_ready(other, &full.name())
        })
        .unwrap();
        poll_until(SOON, "it has every write", || {
            revision(full) == before + done
        })
        .unwrap();
    }
}
