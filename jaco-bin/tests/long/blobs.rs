//! Deployments whose configs add up to the size limit.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Instant;

use jaco_testkit::bed::{Bed, Host, SOON, cluster_status, join, memory_of, poll_until};
use jaco_testkit::project::Project;

use crate::support::{apply, bed, refusal};

const MIB: usize = 1 << 20;
/// The limit on a daemon's resident memory in KiB, for a test build and for a release build.
const MAX_MEMORY_KIB: [u64; 2] = [200 * 1024, 150 * 1024];

/// Writes a service with `count` configs of almost 1 MiB each, all different from those of other
/// rounds.
fn write(bed: &Bed, project: &Project, count: usize, round: usize) {
    let mut names = String::new();
    let mut declared = String::new();
    for number in 0..count {
        write!(names, "c{number}, ").unwrap();
        writeln!(declared, "  c{number}: {{file: c{number}}}").unwrap();
        let line = format!("round {round} of config {number}\n");
        let text = line.repeat((MIB - 1024) / line.len());
        project.write(&format!("c{number}"), &text).unwrap();
    }
    let image = bed.image("web:1");
    let compose =
        format!("services:\n  web: {{image: {image}, configs: [{names}]}}\nconfigs:\n{declared}");
    project
        .write("jaco.yaml", "deployment: web\n")
        .unwrap()
        .write("compose.yaml", &compose)
        .unwrap();
}

fn contents(host: &Host) -> BTreeSet<String> {
    let files = std::fs::read_dir(host.daemon().data().join("contents")).unwrap();
    files
        .map(|file| file.unwrap().file_name().into_string().unwrap())
        .collect()
}

/// Returns true if all members have the same state and the same blobs.
fn are_equal(hosts: &[Host]) -> bool {
    let views = hosts.iter().map(|host| {
        let status = cluster_status(host).unwrap_or_default();
        let hash = status["state_hash"].as_str().unwrap_or_default().to_owned();
        (hash, contents(host))
    });
    let views: BTreeSet<_> = views.collect();
    views.len() == 1 && views.iter().all(|(hash, _)| !hash.is_empty())
}

fn memory(host: &Host) -> u64 {
    let pid = host.daemon().pid();
    pid.map_or(0, |pid| memory_of(pid, "VmRSS").unwrap() / 1024)
}

/// Returns the number of rounds. `make soak NAME=contents` raises it and uses release binaries.
fn rounds() -> usize {
    let rounds = std::env::var("JACO_SOAK_ROUNDS").ok();
    rounds.map_or(4, |rounds| rounds.parse().unwrap())
}

#[test]
fn regression_large_configs_keep_leader_and_members() {
    let (bed, rounds) = (bed("contents", 4), rounds());
    let most_memory = MAX_MEMORY_KIB[usize::from(std::env::var_os("JACO_BIN_DIR").is_some())];
    bed.form_cluster_of(3).unwrap();
    let (host, members) = (bed.host(1), &bed.hosts()[..3]);
    let project = Project::new("web").unwrap();
    write(&bed, &project, 20, 0);
    let error = refusal(host, &["apply", &project.path("jaco.yaml")]);
    assert_eq!(error["code"], "validation_failed", "{error}");
    assert!(
        error["message"].as_str().unwrap().contains("at most"),
        "{error}"
    );
    assert!(contents(host).is_empty(), "nothing was uploaded");
    let term = cluster_status(host).unwrap()["raft_term"].clone();
    let mut most = 0;
    for round in 1..=rounds {
        match round {
            2 => bed.host(3).daemon().kill().unwrap(),
            _ if round == 2 + rounds / 2 => bed.host(3).daemon().start().unwrap(),
            _ => {}
        }
        write(&bed, &project, 16, round);
        apply(bed.host(1 + round % 2), &project);
        if round > 1 {
            host.jaco_text(&["rollback", "web"]).unwrap();
        }
        most = members.iter().map(memory).max().unwrap().max(most);
        assert!(most < most_memory, "{most} KiB");
    }
    assert_eq!(
        cluster_status(host).unwrap()["raft_term"],
        term,
        "the leader did not change"
    );
    poll_until(SOON * 6, "all members are equal", || are_equal(members)).unwrap();
    // Blobs that only dropped revisions refer to are kept for an hour.
    assert_eq!(contents(host).len(), rounds * 16);
    bed.host(4).start_daemon().unwrap();
    let joined = Instant::now();
    join(host, bed.host(4)).unwrap();
    // Ten revisions are kept: those of the last five rounds.
    let has_all = || contents(bed.host(4)).len() >= rounds.min(5) * 16;
    poll_until(SOON * 6, "the new member has the blobs", has_all).unwrap();
    let equal = joined.elapsed().as_secs_f64();
    println!("soak contents rounds={rounds} most_kib={most} new_member_equal_after_s={equal:.1}");
}
