//! Recovery of a cluster from its last member, after the permanent loss of its majority.

use std::process::Command;

use jaco_testkit::bed::{Host, SOON, cluster_status, join, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::replaced::{replace, serves};
use crate::support::{apply, bed, containers, deploy_web, refusal, replicas, voters};

/// Runs `cluster recover` on a host with `answer` on stdin.
fn recover(host: &Host, answer: &str) -> (bool, Value, String) {
    let jaco = host.daemon().binary("jaco").unwrap();
    let config = host.daemon().config_file();
    let line = format!(
        "echo '{answer}' | {} cluster recover --force-new-cluster --config {} -o json",
        jaco.display(),
        config.display()
    );
    let mut shell = Command::new("sh");
    let shell = shell.env("JACO_STATE_KEY", host.daemon().state_key());
    let output = host.run(shell.args(["-c", &line])).unwrap();
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    let document = serde_json::from_slice(&output.stdout);
    let document = document.unwrap_or_else(|_| panic!("no JSON: {printed}"));
    (output.status.success(), document, printed)
}

/// Returns the error of a rejected recovery.
fn refused(host: &Host, answer: &str) -> Value {
    let (done, document, printed) = recover(host, answer);
    assert!(!done, "{document}: {printed}");
    document
}

#[test]
fn recover_continues_with_one_member() {
    let bed = bed("recover", 3);
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let project = Project::new("recover").unwrap();
    deploy_web(&bed, &project, 3);
    let first = bed.host(1);
    apply(first, &project);
    let before = containers(first);
    let tokens = first.jaco_json(&["token", "list"]).unwrap();

    // Recovery is rejected while the daemon runs or another member responds.
    let error = refused(first, "0");
    assert_eq!(error["code"], "validation_failed", "{error}");
    assert_eq!(error["details"]["field"], "daemon", "{error}");
    first.stop_daemon().unwrap();
    let error = refused(first, "0");
    assert_eq!(error["details"]["field"], "members", "{error}");
    first.start_daemon().unwrap();

    for host in &bed.hosts()[1..] {
        host.kill_daemon().unwrap();
        host.stop_engine().unwrap();
    }
    poll_until(SOON, "the majority is lost", || {
        let words = ["token", "issue", "--all", "--name", "late", "-o", "json"];
        let output = first.jaco(&words).unwrap();
        String::from_utf8_lossy(&output.stdout).contains("quorum_lost")
    })
    .unwrap();
    // Reads continue, and show which nodes have to come back.
    poll_until(SOON, "the lost nodes", || {
        let status = cluster_status(first).unwrap_or_default();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let lost = nodes.iter().filter(|node| node["status"] == "unreachable");
        lost.count() == 2
    })
    .unwrap();
    first.jaco_text(&["volume", "list"]).unwrap();
    let logs = first.jaco(&["logs", "web/web"]).unwrap();
    let printed = String::from_utf8_lossy(&logs.stderr);
    assert!(logs.status.success(), "{printed}");
    assert_eq!(printed.matches("is unavailable: ").count(), 2, "{printed}");
    first.stop_daemon().unwrap();
    let error = refused(first, "yes");
    assert_eq!(error["code"], "validation_failed", "{error}");
    assert_eq!(error["details"]["field"], "confirmation", "{error}");
    let shown = error["details"]["expected"].as_str().unwrap().to_owned();
    let output = first.jaco(&["cluster", "recover"]).unwrap();
    assert_eq!(output.status.code(), Some(2), "the flag is required");
    let (done, document, printed) = recover(first, &shown);
    assert!(done, "{printed}");
    assert!(
        printed.contains(&format!("up to index {shown}")),
        "{printed}"
    );
    assert_eq!(document["lost"].as_array().unwrap().len(), 2, "{document}");

    first.start_daemon().unwrap();
    poll_until(SOON, "the only member is the leader", || {
        let status = cluster_status(first).unwrap_or_default();
        let nodes = status["nodes"].as_array().map_or(0, Vec::len);
        status["leader"] == first.name() && nodes == 1 && voters(&bed) == Some(1)
    })
    .unwrap();
    let status = first.jaco_json(&["status", "web"]).unwrap();
    assert_eq!(status["deployments"][0]["applied_revision"], 1, "{status}");
    // The survivor's log can contain writes that failed for lack of a majority.
    let kept = first.jaco_json(&["token", "list"]).unwrap();
    let kept = kept["tokens"].as_array().unwrap();
    assert!(
        tokens["tokens"]
            .as_array()
            .unwrap()
            .iter()
            .all(|token| kept.contains(token))
    );
    poll_until(SOON, "all replicas run here", || {
        replicas(first, "web", "running") == 3
    })
    .unwrap();
    let after = containers(first);
    assert!(before.iter().all(|(name, id)| after.get(name) == Some(id)));
    deploy_web(&bed, &project, 4);
    assert_eq!(apply(first, &project)["revision"], 2);
    first.stop_daemon().unwrap();
    let error = refused(first, &shown);
    assert_eq!(error["details"]["field"], "members", "{error}");
    first.start_daemon().unwrap();

    for host in &bed.hosts()[1..] {
        replace(host);
        let error = refusal(host, &["status"]);
        assert_eq!(error["code"], "cluster_uninitialized", "{error}");
        host.stop_daemon().unwrap();
        let error = refused(host, "0");
        assert_eq!(error["code"], "cluster_uninitialized", "{error}");
        host.start_daemon().unwrap();
        join(first, host).unwrap();
    }
    poll_until(SOON, "three voters again", || voters(&bed) == Some(3)).unwrap();
    poll_until(SOON, "the new hosts have their share", || {
        bed.hosts().iter().all(|host| !containers(host).is_empty())
    })
    .unwrap();
    serves(&bed);
}
