//! Upgrades a running cluster of a release node by node, until its log has the current format.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::ensure;
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::releases::INSTALLED;
use crate::support::traffic::under_load;
use crate::support::{
    apply, binaries, builder, containers, deploy_web, leader, released_binaries, released_version,
    replicas, voters,
};

#[test]
#[ignore = "needs the binaries of a release: make test-compat"]
fn released_leader_goes_first_and_may_return() {
    let (bed, project) = released_cluster("leaderfirst");
    let running = Vec::from_iter(bed.hosts().iter().map(containers));
    let first = bed.host(leader(&bed).unwrap());
    let others = Vec::from_iter(
        bed.hosts()
            .iter()
            .filter(|host| host.name() != first.name()),
    );

    under_load(&bed, |_| {
        install(first, &binaries(), INSTALLED);
        let refused = jaco(first, &["network", "create", "early"]);
        assert_eq!(refused["kind"], "upgrade_in_progress", "{refused}");

        // The release still accepts changes, which the upgraded node follows.
        let create = || others[0].jaco_text(&["network", "create", "between"]);
        poll_ok(SOON, "an old node leads", create).unwrap();

        install(first, &released_binaries(), &released_version().to_string());
        for host in [first, others[0], others[1]] {
            install(host, &binaries(), INSTALLED);
        }
        await_switch(first);
    });

    let networks = jaco(first, &["network", "list"]).to_string();
    assert!(
        networks.contains("between") && !networks.contains("early"),
        "{networks}"
    );
    assert_eq!(Vec::from_iter(bed.hosts().iter().map(containers)), running);
    assert_accepts_changes(&bed, &project);
}

#[test]
#[ignore = "needs the binaries of a release: make test-compat"]
fn released_cluster_switches_despite_kills() {
    let (bed, project) = released_cluster("switchkills");
    let running = Vec::from_iter(bed.hosts().iter().map(containers));
    install(bed.host(1), &binaries(), INSTALLED);
    install(bed.host(2), &binaries(), INSTALLED);

    // The switch follows the last node's report within a second. Each round ends a little later.
    let last = bed.host(3);
    last.stop_daemon().unwrap();
    last.daemon()
        .replace_program(Some(&binaries().join("jacod")));
    last.start_daemon().unwrap();
    for round in 0..10 {
        thread::sleep(Duration::from_millis(400 * round));
        for host in bed.hosts() {
            host.kill_daemon().unwrap();
        }
        bed.start_daemons().unwrap();
    }

    await_switch(last);
    assert_eq!(Vec::from_iter(bed.hosts().iter().map(containers)), running);
    assert_accepts_changes(&bed, &project);

    // The release refuses the new format, and leaves it intact.
    last.stop_daemon().unwrap();
    last.daemon()
        .replace_program(Some(&released_binaries().join("jacod")));
    assert!(last.start_daemon().is_err() || last.jaco_text(&["status", "--consistent"]).is_err());
    let _ = last.kill_daemon();
    last.daemon()
        .replace_program(Some(&binaries().join("jacod")));
    last.start_daemon().unwrap();
    poll_until(SOON, "the node has caught up", || {
        jaco(last, &["status", "--consistent"])["deployments"][0]["name"] == "web"
    })
    .unwrap();
}

#[test]
#[ignore = "needs the binaries of a release: make test-compat"]
fn released_node_that_is_gone_can_be_removed() {
    let (bed, _) = released_cluster("lastgone");
    let host = bed.host(2);
    install(host, &binaries(), INSTALLED);
    install(bed.host(3), &binaries(), INSTALLED);
    bed.host(1).kill_daemon().unwrap();

    // The new leader must not keep handing over to the dead node.
    let term = || {
        let status = jaco(host, &["cluster", "status"]);
        let is_new = status["leader"].is_string() && status["leader"] != bed.host(1).name();
        status["raft_term"].as_u64().filter(|_| is_new)
    };
    poll_until(SOON, "one leader stays", || {
        let before = term();
        thread::sleep(Duration::from_secs(5));
        before.is_some() && term() == before
    })
    .unwrap();

    let removed = jaco(host, &["node", "remove", &bed.host(1).name(), "--force"]);
    assert!(
        removed.is_object() && removed["code"].is_null(),
        "{removed}"
    );
    await_switch(host);
    poll_until(SOON, "its replica is replaced", || {
        replicas(host, "web", "running") == 3
    })
    .unwrap();
}

fn released_cluster(name: &str) -> (Bed, Project) {
    let bed = builder(name, 3)
        .binaries(&released_binaries())
        .build()
        .unwrap();
    for host in bed.hosts() {
        host.daemon().manage().unwrap();
    }
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();

    let project = Project::new(name).unwrap();
    deploy_web(&bed, &project, 3);
    apply(bed.host(1), &project);
    (bed, project)
}

/// Runs the current command line, and returns its JSON, which may be an error.
fn jaco(host: &Host, words: &[&str]) -> Value {
    let mut command = Command::new(binaries().join("jaco"));
    let output = host.run(command.args(words).args(["-o", "json"])).unwrap();

    serde_json::from_slice(&output.stdout)
        .or_else(|_| serde_json::from_slice(&output.stderr))
        .unwrap_or_else(|_| String::from_utf8_lossy(&output.stderr).into())
}

/// Restarts a node with the daemon in `folder`, and waits until it has reported `version`.
fn install(host: &Host, folder: &Path, version: &str) {
    host.stop_daemon().unwrap();
    host.daemon().replace_program(Some(&folder.join("jacod")));
    host.start_daemon().unwrap();

    poll_ok(SOON, "the node is ready with its version", || {
        let list = host.jaco_json(&["node", "list", "--consistent"])?;
        let node = &list["nodes"][host.index() - 1];
        ensure!(
            node["version"] == version && node["status"] == "ready",
            "{node}"
        );
        host.jaco_text(&["network", "check"])
    })
    .unwrap();
}

fn await_switch(host: &Host) {
    poll_ok(SOON, "the cluster accepts changes", || {
        let created = jaco(host, &["network", "create", "late"]);
        ensure!(
            created.is_object() && created["code"].is_null(),
            "{created}"
        );
        Ok(())
    })
    .unwrap();
}

fn assert_accepts_changes(bed: &Bed, project: &Project) {
    let deploy = || jaco(bed.host(2), &["deploy", &project.path("jaco.yaml")]);
    let unchanged = deploy();
    assert_eq!(unchanged["changed"], false, "{unchanged}");

    deploy_web(bed, project, 4);
    let scaled = deploy();
    assert_eq!(scaled["changed"], true, "{scaled}");
    assert_eq!(replicas(bed.host(1), "web", "running"), 4);
}
