//! Disks that are full: one member less for a while, nothing lost (spec 04, Failure).

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::{apply, bed, deploy_web, leader, refusal};

const DISK: usize = 64 << 20;

/// Writes a revision of some hundred kilobytes that runs nothing.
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
fn regression_a_full_disk_costs_one_member_for_a_while_and_no_write() {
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
        // The leader's disk, then that of a follower.
        let mut leads = 0;
        poll_until(SOON, "somebody leads", || {
            leads = leader(&bed).unwrap_or_default();
            leads > 0
        })
        .unwrap();
        let full = bed.host(if round == 0 { leads } else { leads % 3 + 1 });
        let other = bed.host(full.index() % 3 + 1);
        let before = revision(other);
        let filler = full.daemon().fill_disk().unwrap();
        let mut done = 0;
        poll_until(SOON * 6, "its daemon ends", || {
            done += u64::from(write(&bed, other, &log, round * 1000 + done as usize));
            full.daemon().pid().is_none()
        })
        .unwrap();
        assert!(
            full.daemon()
                .log_tail(50)
                .contains("the replicated log failed")
        );
        // As its service manager does.
        full.daemon().start().unwrap();
        let error = refusal(full, &["cluster", "status"]);
        assert_eq!(error["code"], "storage_failed", "{error}");
        let visit = || {
            full.http_get("web.example.com", "127.0.0.1:80", "/")
                .is_ok_and(|it| it.status == 200)
        };
        poll_until(SOON * 2, "it serves visitors", visit).unwrap();
        // A write that timed out may still commit. Repeating it creates no second revision.
        let is_written = || write(&bed, other, &log, round * 1000 + done as usize);
        poll_until(SOON, "a write is acknowledged", is_written).unwrap();
        done += 1;
        assert_eq!(revision(other), before + done, "the others go on");
        std::fs::remove_file(filler).unwrap();
        poll_until(SOON * 3, "it is back by itself", || {
            is_ready(other, &full.name())
        })
        .unwrap();
        poll_until(SOON, "it has every write", || {
            revision(full) == before + done
        })
        .unwrap();
    }
}
