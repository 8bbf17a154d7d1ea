//! External changes to the firewall table, and a host without nftables.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::network::{RunningContainer, deploy_two, events, running_containers};
use crate::support::{apply, bed, containers, deploy_web, replicas};

const REPAIRS: &str = "isolation_ruleset_reconciled";

fn listing(host: &Host) -> String {
    let output = host.run(Command::new("nft").args(["list", "table", "inet", "jaco"]));
    String::from_utf8(output.unwrap().stdout).unwrap()
}

/// Checks that all containers of a one-service deployment reach each other across hosts.
fn web_is_connected(bed: &Bed, deployment: &str) {
    let webs: Vec<RunningContainer> = running_containers(bed, deployment)
        .into_iter()
        .filter(|container| container.service == "web")
        .collect();
    assert_eq!(webs.len(), 3);
    for (from, to) in [(0, 1), (1, 2), (2, 0)] {
        let to = (webs[to].on("front"), 80).into();
        let what = format!("{} reaches {to}", webs[from].name);
        poll_until(SOON, &what, || webs[from].connects(to)).unwrap();
    }
}

#[test]
fn regression_ruleset_is_idempotent_and_repaired() {
    let bed = bed("ruleset", 3);
    bed.form_cluster().unwrap();
    let (shop, other) = (
        Project::new("shop").unwrap(),
        Project::new("other").unwrap(),
    );
    deploy_two(&bed, &shop, &other);
    let host = bed.host(1);
    // The rules of one deployment must not shadow those of the other.
    apply(host, &shop);
    web_is_connected(&bed, "shop");
    apply(host, &other);
    web_is_connected(&bed, "other");
    web_is_connected(&bed, "shop");

    assert_eq!(
        events(host, REPAIRS),
        Vec::<Value>::new(),
        "no repair was needed"
    );
    // The control-plane rules are absent until the node knows a leader. The table is also reloaded
    // when the last replica runs, which would overwrite the first change before it is noticed.
    let mut before = String::new();
    poll_until(SOON, "the control plane is closed", || {
        before = listing(host);
        before.contains("!= @jaco_welcome")
            && !before.contains("former address")
            && host.jaco_text(&["network", "check"]).is_ok()
            && listing(host) == before
    })
    .unwrap();
    assert!(before.contains("dep_net_other_front"), "{before}");
    let by_others = [
        "flush table inet jaco",
        "insert rule inet jaco forward ip saddr 10.244.0.0/16 accept",
        "flush set inet jaco dep_net_other_front",
        "delete table inet jaco",
    ];
    for (count, change) in by_others.into_iter().enumerate() {
        host.namespace().nft(change).unwrap();
        let done = poll_until(SOON, "the table is repaired and audited", || {
            listing(host) == before && events(host, REPAIRS).len() > count
        });
        if done.is_err() {
            panic!("{change}: {:?}\n{}", events(host, REPAIRS), listing(host));
        }
    }
    let message = events(host, REPAIRS);
    assert_eq!(message.len(), by_others.len(), "{message:?}");
    for (change, event) in by_others.iter().zip(&message) {
        let text = event.to_string();
        assert!(text.contains("node-1"), "{change}: {text}");
        let sign = if change.starts_with("insert") {
            "+ "
        } else {
            "- "
        };
        assert!(text.contains(sign), "{change}: {text}");
    }

    // A restarted daemon loads the same table and writes no audit event.
    host.stop_daemon().unwrap();
    host.start_daemon().unwrap();
    // The node's row can predate the restart; `network check` queries the running daemon.
    poll_until(SOON, "the same table is verified", || {
        host.jaco_text(&["network", "check"]).is_ok() && listing(host) == before
    })
    .unwrap();
    assert_eq!(events(host, REPAIRS).len(), by_others.len());
    web_is_connected(&bed, "shop");
    web_is_connected(&bed, "other");
    check_networks_after_flush(&bed);
}

/// Checks networks after `nft flush ruleset`, which many firewall scripts run and which deletes the
/// engine's chains.
fn check_networks_after_flush(bed: &Bed) {
    let host = bed.host(1);
    let links = || {
        let mut list = Command::new("ip");
        let listed = host.run(list.args(["-oneline", "link", "show", "type", "bridge"]));
        let lines = String::from_utf8(listed.unwrap().stdout).unwrap();
        lines.lines().count()
    };
    let before = links();
    host.namespace().nft("flush ruleset").unwrap();
    let guest = Project::new("guest").unwrap();
    deploy_web(bed, &guest, 3);
    apply(host, &guest);
    let status = host.jaco_json(&["status", "web"]).unwrap();
    let nodes = status["replicas"].as_array().unwrap().iter();
    let nodes: BTreeSet<&str> = nodes.filter_map(|it| it["host"].as_str()).collect();
    assert_eq!(nodes.len(), 3, "{status}");
    host.jaco_text(&["delete", "web"]).unwrap();
    poll_until(SOON, "its bridge is removed", || links() == before).unwrap();
}

/// Returns a node's isolation status, as reported by a host.
fn isolation(host: &Host, node: &str) -> Value {
    let list = host.jaco_json(&["node", "list"]).unwrap_or_default();
    let nodes = list["nodes"].as_array().cloned().unwrap_or_default();
    let mut rows = nodes.into_iter();
    rows.find(|row| row["hostname"] == node).unwrap_or_default()
}

/// Wraps the daemon in a script that hides `nft` if a marker file exists.
fn without_nft(folder: &Path) {
    let built = Path::new(env!("CARGO_BIN_EXE_jacod")).parent().unwrap();
    let jacod = built.join("jacod").display().to_string();
    let script = format!(
        "#!/bin/sh\n\
         [ -e \"$(dirname \"$2\")/without-nft\" ] || exec {jacod} \"$@\"\n\
         exec unshare --mount sh -c 'mount --bind /dev/null \"$(command -v nft)\"; \
         exec {jacod} \"$@\"' jacod \"$@\"\n"
    );
    let wrapper = folder.join("jacod");
    std::fs::write(&wrapper, script).unwrap();
    std::fs::set_permissions(&wrapper, std::fs::Permissions::from_mode(0o755)).unwrap();
    std::os::unix::fs::symlink(built.join("jaco"), folder.join("jaco")).unwrap();
}

#[test]
fn regression_isolation_unavailable_without_nft() {
    let project = Project::new("nonft").unwrap();
    without_nft(project.dir());
    let bed = Bed::builder()
        .name("nonft")
        .hosts(3)
        .shared()
        .binaries(project.dir())
        .build()
        .unwrap();
    bed.form_cluster().unwrap();
    let (first, bare) = (bed.host(1), bed.host(3));
    let folder = bare.daemon().config_file();
    std::fs::write(folder.parent().unwrap().join("without-nft"), "").unwrap();
    bare.stop_daemon().unwrap();
    bare.start_daemon().unwrap();
    poll_until(
        SOON,
        "the node reports that isolation is unavailable",
        || {
            let row = isolation(first, "node-3");
            row["isolation"] == "unavailable" && row["isolation_reason"].is_string()
        },
    )
    .unwrap();
    assert!(!events(first, "isolation_unavailable").is_empty());

    deploy_web(&bed, &project, 3);
    apply(first, &project);
    assert_eq!(replicas(first, "web", "running"), 3);
    assert!(containers(bare).is_empty(), "nothing is placed there");
    // Its ingress still serves replicas on other nodes.
    poll_until(SOON, "its ingress answers", || {
        let answer = bare.http_get("web.example.com", "127.0.0.1:80", "/");
        answer.is_ok_and(|answer| answer.status == 200)
    })
    .unwrap();
}
