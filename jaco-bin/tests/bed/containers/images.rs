//! Digest pinning and image clean-up on real engines.

use std::collections::BTreeSet;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;
use serde_json::{Value, json};

use crate::support::{apply, bed, containers, deploy_web, refusal, replicas, voters};

/// Returns the image digests of all replicas, as reported by a host.
fn digests(host: &Host) -> BTreeSet<String> {
    let status = host.jaco_json(&["status", "web"]).unwrap();
    let rows = status["replicas"].as_array().unwrap();
    let digest = |row: &Value| row["digest"].as_str().unwrap_or("none").to_owned();
    rows.iter().map(digest).collect()
}

/// Returns the versions that the containers on all hosts serve: `web 1` or `web 2`.
fn versions(bed: &Bed) -> BTreeSet<String> {
    let hosts = bed.hosts().iter();
    let all = hosts.flat_map(|host| {
        let ids = containers(host).into_values();
        ids.map(|id| {
            let words = ["exec", &id, "sh", "-c", "echo $VERSION"];
            host.docker_text(&words).unwrap_or_default()
        })
    });
    all.collect()
}

fn run_everywhere(bed: &Bed, version: &str) {
    let wanted = BTreeSet::from([version.to_owned()]);
    poll_until(
        SOON,
        &format!("three replicas of version {version}"),
        || replicas(bed.host(1), "web", "running") == 3 && versions(bed) == wanted,
    )
    .unwrap();
}

#[test]
fn regression_rollback_restores_the_old_digest() {
    let bed = bed("digests", 3);
    bed.form_cluster().unwrap();
    poll_until(SOON, "three voters", || voters(&bed) == Some(3)).unwrap();
    let project = Project::new("digests").unwrap();
    deploy_web(&bed, &project, 3);
    let host = bed.host(1);
    apply(host, &project);
    run_everywhere(&bed, "1");
    let first = digests(host);
    assert!(first.len() == 1 && !first.contains("none"), "{first:?}");

    // After the tag moves, a repeated apply keeps the digest, on every node and in every plan.
    bed.registry().move_tag("web:1", "2").unwrap();
    let manifest = project.path("jaco.yaml");
    let before: Vec<_> = bed.hosts().iter().map(containers).collect();
    let planned = host.jaco_json(&["apply", &manifest, "--dry-run"]).unwrap();
    assert_eq!(planned["changed"], false, "{planned}");
    let applied = apply(host, &project);
    assert_eq!(applied["changed"], false, "{applied}");
    let after: Vec<_> = bed.hosts().iter().map(containers).collect();
    assert_eq!(before, after);

    // A node that was down during the rollout runs the same image as the others.
    let away = bed.host(3);
    away.stop_daemon().unwrap();
    let plan = host.jaco_json(&["plan", &manifest, "--pull"]).unwrap();
    assert_eq!(plan["changes"][0]["keys"][0], "digest", "{plan}");
    let words = ["apply", &manifest, "--pull", "--no-wait"];
    let applied = host.jaco_text(&words).unwrap();
    assert!(applied.contains("revision: 2"), "{applied}");
    away.start_daemon().unwrap();
    run_everywhere(&bed, "2");
    let second = digests(host);
    assert!(second.len() == 1 && second != first, "{second:?}");

    // The old image runs again, although no tag refers to it.
    host.jaco_text(&["rollback", "web"]).unwrap();
    run_everywhere(&bed, "1");
    assert_eq!(digests(host), first);
    let history = host.jaco_json(&["history", "web"]).unwrap();
    let images = history["revisions"].as_array().unwrap().iter();
    let images = images.map(|row| row["images"]["web"]["digest"].as_str().unwrap().to_owned());
    let images: Vec<String> = images.collect();
    assert!(
        images[0] == images[2] && images[0] != images[1],
        "{images:?}"
    );

    // If the registry is down, the old image must not pass for the newest.
    bed.registry().stop().unwrap();
    let error = refusal(host, &["apply", &manifest, "--pull"]);
    assert_eq!(error["code"], "image_pull_failed", "{error}");
}

/// Returns the image names in the output of `jaco image`.
fn named(list: &Value) -> BTreeSet<&str> {
    let rows = list["images"].as_array().unwrap().iter();
    let names = rows.map(|row| row["name"].as_str().unwrap());
    names.map(|name| name.split('@').next().unwrap()).collect()
}

#[test]
fn regression_prune_removes_only_unused_cluster_images() {
    let bed = bed("prune", 1);
    let host = bed.host(1);
    // Keep the test independent of this machine's disk usage.
    let images = json!({"disk": "100%"});
    host.write_config(&[("images", images)]).unwrap();
    bed.form_cluster().unwrap();
    // One image is loaded manually, and one is pulled for a container outside the cluster.
    host.load_image("job:1").unwrap();
    let foreign = bed.image("sleep:1");
    let run = ["run", "--detach", "--name", "foreign", "--network", "none"];
    host.docker_text(&[&run[..], &[&foreign]].concat()).unwrap();
    host.docker_text(&["pull", "--quiet", &bed.image("tcp-echo:1")])
        .unwrap();

    let project = Project::new("prune").unwrap();
    deploy_web(&bed, &project, 1);
    apply(host, &project);
    let list = host.jaco_json(&["image", "list"]).unwrap();
    let ours = bed.image("web:1");
    assert!(named(&list).contains(ours.as_str()), "{list}");
    let pruned = host.jaco_json(&["image", "prune"]).unwrap();
    assert_eq!(named(&pruned), BTreeSet::new(), "all images are in use");
    poll_until(SOON, "the audit event in the daemon's log", || {
        host.daemon().log_tail(1_000).contains("image_prune")
    })
    .unwrap();

    host.jaco_text(&["delete", "web"]).unwrap();
    poll_until(SOON, "the deployment is deleted", || {
        containers(host).is_empty() && replicas(host, "web", "running") == 0
    })
    .unwrap();
    // The record of pulled images survives a restart.
    host.stop_daemon().unwrap();
    host.start_daemon().unwrap();
    let mut gone = Value::Null;
    poll_until(SOON, "the image is pruned", || {
        gone = host.jaco_json(&["image", "prune"]).unwrap_or_default();
        gone["images"]
            .as_array()
            .is_some_and(|rows| !rows.is_empty())
    })
    .unwrap();
    assert_eq!(named(&gone), BTreeSet::from([ours.as_str()]));
    let left = host.jaco_json(&["image", "list"]).unwrap();
    let left = named(&left);
    assert!(!left.contains(ours.as_str()), "{left:?}");
    let others = ["job:1", "sleep:1", "tcp-echo:1"].map(|name| bed.image(name));
    for image in &others {
        let is_here = host.docker_text(&["image", "inspect", "--format", "{{.Id}}", image]);
        assert!(is_here.is_ok(), "{image} was removed");
    }
}

#[test]
fn moved_tag_rolls_out_and_a_broken_one_stays_back() {
    let bed = bed("moved", 1);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let project = Project::new("moved").unwrap();
    deploy_web(&bed, &project, 1);
    apply(host, &project);
    let state = || host.jaco_json(&["image", "outdated"]).unwrap()["images"][0]["state"].clone();
    assert_eq!(state(), "current");

    // A tag is checked as soon as it gets the key, so the test need not wait for a schedule.
    let set = |keys: &str| {
        let jaco = format!("deployment: web\nservices: [{{name: web, {keys}}}]\n");
        project.write("jaco.yaml", &jaco).unwrap();
        host.jaco_json(&["apply", &project.path("jaco.yaml")])
            .unwrap()
    };
    let roll = "update: {mode: roll, after: 0s}";
    let runs_second = || {
        let status = host.jaco_json(&["status", "web"]).unwrap();
        status["deployments"][0]["status"] == "active" && versions(&bed) == ["2".into()].into()
    };

    bed.registry().move_tag("web:1", "2").unwrap();
    assert_eq!(state(), "outdated");
    set(roll);
    poll_until(SOON, "the new image runs", runs_second).unwrap();
    assert_eq!(set(roll)["changed"], false);

    set("");
    bed.registry().move_tag("web:1", "broken").unwrap();
    set(roll);
    poll_until(SOON, "the image is skipped", || state() == "skipped").unwrap();
    poll_until(SOON, "the former image runs", runs_second).unwrap();
}
