//! Upgrades a cluster whose data was written by a release.

use std::process::Command;

use anyhow::ensure;
use jaco_testkit::bed::{Host, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::recordings::assert_contains;
use crate::support::{
    apply, binaries, builder, containers, deploy_web, is_first_release, released_binaries, replicas,
};

/// Commands whose output shows the stored state and does not change on its own.
const QUERIES: [&[&str]; 6] = [
    &["history", "web"],
    &["get", "deployment", "web"],
    &["token", "list"],
    &["secret", "list"],
    &["network", "list"],
    &["audit", "--type", "apply,token_issue,secret_set"],
];

fn assert_serves(host: &Host) {
    poll_until(SOON, "the route is served", || {
        let response = host.http_get("web.example.com", "127.0.0.1:80", "/");
        response.is_ok_and(|response| response.status == 200)
    })
    .unwrap();
}

#[test]
#[ignore = "needs the binaries of a release: make test-compat"]
fn released_data_directory_opens() {
    let released = released_binaries();
    let bed = builder("released", 3).binaries(&released).build().unwrap();
    bed.form_cluster().unwrap();
    let (first, project) = (bed.host(1), Project::new("released").unwrap());
    project.write("key", "correct-horse").unwrap();
    first
        .jaco_text(&["secret", "set", "key", &project.path("key")])
        .unwrap();
    first
        .jaco_text(&["token", "issue", "--name", "ci"])
        .unwrap();
    first.jaco_text(&["network", "create", "shared"]).unwrap();
    for count in [2, 3] {
        deploy_web(&bed, &project, count);
        apply(first, &project);
    }
    let stored = QUERIES.map(|query| first.jaco_json(query).unwrap());
    let running: Vec<_> = bed.hosts().iter().map(containers).collect();

    // Stop all daemons first, so that the state can come only from the disks.
    for host in bed.hosts() {
        host.stop_daemon().unwrap();
        host.daemon()
            .replace_program(Some(&binaries().join("jacod")));
    }
    bed.start_daemons().unwrap();

    // The command line is still the released one.
    for host in bed.hosts() {
        let catch_up = || host.jaco_text(&["status", "--consistent"]);
        poll_ok(SOON, "the node has caught up", catch_up).unwrap();
        for (query, old) in QUERIES.iter().zip(&stored) {
            assert_contains(&host.jaco_json(query).unwrap(), old, &query.join(" "));
        }
        assert_serves(host);
    }
    assert_eq!(apply(first, &project)["changed"], false);
    assert_eq!(
        bed.hosts().iter().map(containers).collect::<Vec<_>>(),
        running
    );
    first.jaco_text(&["rollback", "web"]).unwrap();
    poll_until(SOON, "the first revision runs again", || {
        replicas(first, "web", "running") == 2
    })
    .unwrap();
}

#[test]
#[ignore = "needs the binaries of a release: make test-compat"]
fn released_copies_restore_and_promote() {
    let released = released_binaries();
    let bed = builder("oldcopies", 3).binaries(&released).build().unwrap();
    bed.form_cluster().unwrap();

    let (first, project) = (bed.host(1), Project::new("oldcopies").unwrap());
    let compose = format!(
        "services: {{db: {{image: '{}', volumes: ['db:/db']}}}}\nvolumes: {{db: {{}}}}\n",
        bed.image("sleep:1")
    );
    project.write("compose.yaml", &compose).unwrap();
    let deploy = |settings: &str| {
        let jaco = format!("deployment: shop\nbackup: '0 0 1 1 *'\n{settings}");
        project.write("jaco.yaml", &jaco).unwrap();
        apply(first, &project);
    };
    let inside = |host: &Host, line: &str| {
        let run = || host.jaco_text(&["exec", "shop/db", "--", "sh", "-c", line]);
        poll_ok(SOON, line, run).unwrap()
    };

    let store = first.directory().join("backups");
    first
        .jaco_text(&["volume", "store", store.to_str().unwrap()])
        .unwrap();
    deploy("");
    inside(first, "seq 500000 >/db/rows");
    first.jaco_text(&["volume", "snapshot", "shop"]).unwrap();

    // With this interval, the release writes the only standby copy.
    inside(first, "echo last >>/db/rows");
    deploy("volumes: {db: {standby: 24h}}");
    let row = poll_ok(SOON, "a standby copy", || {
        let row = first.jaco_json(&["volume", "status"])?["volumes"][0].take();
        ensure!(row["standby_node"].is_string(), "{row}");
        Ok(row)
    });
    let row = row.unwrap();

    for host in bed.hosts() {
        host.stop_daemon().unwrap();
        host.daemon()
            .replace_program(Some(&binaries().join("jacod")));
    }
    let survivors = bed.hosts().iter().filter(|host| row["node"] != host.name());
    let survivors: Vec<&Host> = survivors.collect();
    for host in &survivors {
        host.start_daemon().unwrap();
    }

    // The lost node holds up the conversion. Its removal promotes the standby copy.
    let (host, lost) = (survivors[0], row["node"].as_str().unwrap());
    let remove = || host.jaco_text(&["node", "remove", lost, "--force"]);
    poll_ok(SOON, "the removal", remove).unwrap();
    assert_eq!(inside(host, "wc -l </db/rows"), "500001");

    host.jaco_text(&["backup", "restore", "shop/db"]).unwrap();
    assert_eq!(
        inside(host, "seq 500000 | cmp - /db/rows && echo same"),
        "same"
    );
    host.jaco_text(&["backup", "create", "shop"]).unwrap();
}

#[test]
#[ignore = "needs the binaries of a release: make test-compat"]
fn released_canary_keeps_its_history_and_is_undone() {
    if is_first_release() {
        return;
    }
    let bed = builder("oldcanary", 3)
        .binaries(&released_binaries())
        .build()
        .unwrap();
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let old = |line: &str| host.jaco_text(&Vec::from_iter(line.split(' '))).unwrap();
    let new = |line: &str| {
        let output = host
            .run(Command::new(binaries().join("jaco")).args(line.split(' ')))
            .unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };

    let project = Project::new("oldcanary").unwrap();
    let settings = "deployment: shop
routes: [{domain: shop.test, service: web, port: 80, tls: off}]
backup: {schedule: '0 0 1 1 *', on_update: true}
services: [{name: web, rollout: {canary: 10}}]";
    project.write("jaco.yaml", settings).unwrap();
    let deploy = |release: u32| {
        let compose = format!(
            "volumes: {{db: {{}}}}
services:
  web: {{image: '{web}', stop_signal: SIGKILL, environment: [RELEASE={release}]}}
  db:
    image: '{sleep}'
    stop_signal: SIGKILL
    volumes: ['db:/db']
    pre_start: [{{command: [sh, -c, 'echo {release} >/db/schema']}}]",
            web = bed.image("web:1"),
            sleep = bed.image("sleep:1"),
        );
        project.write("compose.yaml", &compose).unwrap();
        old(&format!("apply {} --wait", project.path("jaco.yaml")));
    };

    old(&format!(
        "volume store {}",
        host.directory().join("backups").display()
    ));
    deploy(1);
    deploy(2);
    old("rollout promote shop");
    old("scale shop/web=2");
    deploy(3);
    let history = host.jaco_json(&["history", "shop"]).unwrap();

    for upgraded in bed.hosts() {
        upgraded.stop_daemon().unwrap();
        upgraded
            .daemon()
            .replace_program(Some(&binaries().join("jacod")));
        upgraded.start_daemon().unwrap();
    }
    let kept = poll_ok(SOON, "all nodes report their new version", || {
        let mut jaco = Command::new(binaries().join("jaco"));
        let output = host.run(jaco.args(["history", "shop", "--consistent", "-o", "json"]))?;
        let kept: Value = serde_json::from_slice(&output.stdout)?;
        ensure!(kept["stopped"].is_object());
        Ok(kept)
    });
    assert_contains(&kept.unwrap(), &history, "history");
    assert!(new("rollout status shop").contains("canary"));

    new("rollback shop --data");
    assert_eq!(new("exec shop/db -- cat /db/schema"), "2\n");
    assert!(new("exec shop/web -- env").contains("RELEASE=2"));

    new("rollback shop --previous");
    assert!(new("exec shop/web -- env").contains("RELEASE=1"));
}
