//! An operator finds out what happened, after the containers and their node are gone.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::time::Timestamp;
use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::{bed, transcript};

const JACO: &str = "deployment: shop
routes: [{domain: shop.example.com, service: web, port: 80, tls: off}]
services: [{name: report, schedule: '0 0 1 1 *'}]
";

/// The worker runs just long enough to reset its count of failures.
const COMPOSE: &str = r#"
services:
  web:
    image: WEB_IMAGE
    environment: {PASSWORD: first-password}
    deploy: {placement: {constraints: [node.hostname == node-1]}}
  tick:
    image: SLEEP_IMAGE
    command:
      - sh
      - -c
      - trap 'echo goodbye; exit' TERM; for i in $$(seq 9999); do echo tick $$i; usleep 200000; done
    deploy: {replicas: 3}
  worker:
    image: SLEEP_IMAGE
    command: sh -c 'echo started; sleep 11; echo FATAL cart total is NaN >&2; exit 3'
    deploy: {placement: {constraints: [node.hostname == node-2]}}
  report:
    image: SLEEP_IMAGE
    command: sh -c 'echo no data; exit 7'
  flood:
    image: SLEEP_IMAGE
    command: sh -c 'yes $$(printf %01000d 0) | head -3000; exec sh /start'
    deploy: {replicas: 4, placement: {constraints: [node.hostname == node-2]}}
"#;

const WHILE_RUNNING: &str = r"
node-1$ jaco apply jaco.yaml --wait
node-1$ jaco status shop/report
  NEXT RUN
  -01-01T00:00:00Z (in
node-1$ ! jaco run --now shop/report
  exited with code 7
# While one of these logs is merged, the others wait on the same connection.
node-1~ jaco logs shop/flood | wc -l
  12000
node-1$ jaco scale shop/flood=0 --no-wait
node-1$ sed -i 's/first-password/other-password/; s/replicas: 4/replicas: 0/' compose.yaml
node-1$ jaco apply jaco.yaml --no-wait
node-2~ jaco history shop --diff 3 | tee diff; ! grep password diff
  ~ service web (environment)
  +++ compose.yaml (revision 3)
  [redacted] (new value)
node-2$ jaco history shop --diff 1..3 --show-secrets
  PASSWORD: other-password
node-2$ ! jaco history shop --diff 9
  no_previous_revision
node-1$ jaco restart shop/tick --recreate --no-wait

# The archive has what a container prints while it stops.
node-3~ jaco logs shop/tick --previous --grep '^good' | wc -l
  3
node-3$ jaco logs shop-tick-1 --tail 1
  archived
  goodbye
node-3$ ! jaco logs shop-tick-99
  deployment_not_found
node-3$ ! jaco logs shop --grep '(tick'
  validation_failed
node-1~ jaco logs shop/worker --previous --grep '(?i)fatal' --since today
  [shop-worker-1@node-2 archived
  FATAL cart total is NaN
node-1$ jaco logs shop --until 2020-01-01 | wc -c | grep -x 0
node-1~ jaco why shop-worker-1
  crashed at
  exited with code 3
node-1$ jaco audit --type replica_crashed --since '1 hour ago' --until now
  exit_code=3
  exit_code=7
node-1$ ! jaco audit --until yesterday | grep replica_crashed
node-1~ ! jaco doctor
  shop-worker-1 crashed
  the last run of shop/report failed: the container exited with code 7
node-1$ jaco scale shop/worker=0 --no-wait
node-1~ ! jaco why shop-worker-1
";

const AFTER_THE_LOSS: &str = r"
node-1~ jaco node list | grep node-2
  UNREACHABLE
node-1~ jaco node remove node-2 --force
node-1~ jaco cluster rotate-key
node-1~ jaco logs shop/worker --previous
  [shop-worker-1@node-2 archived
  FATAL cart total is NaN
node-1$ ! grep -r FATAL $DATA/logs

# Only a terminal is asked, and --yes skips the question.
node-1$ ! echo n | script -qec 'jaco delete shop' /dev/null
  Continue? [y/N]
  Nothing was changed.
node-1$ ! echo | script -qec 'jaco volume remove shop/data' /dev/null
  Nothing was changed.
node-1$ echo key | jaco secret set key; script -qec 'jaco secret remove key --yes' /dev/null
  Removed secret key
node-1$ echo y | script -qec 'jaco delete shop' /dev/null
  Deleting shop
";

fn write_shop(bed: &Bed) -> Project {
    let compose = COMPOSE.replace("WEB_IMAGE", &bed.image("web:1"));
    let compose = compose.replace("SLEEP_IMAGE", &bed.image("sleep:1"));
    let project = Project::new("logs").unwrap();
    for (name, text) in [("env", ""), ("jaco.yaml", JACO), ("compose.yaml", &compose)] {
        project.write(name, text).unwrap();
    }
    project
}

fn parse_lines(text: &str) -> Vec<Value> {
    let lines = text.lines().map(|line| serde_json::from_str(line).unwrap());
    lines.filter(|it: &Value| it["text"].is_string()).collect()
}

fn logs(host: &Host, words: &[&str]) -> Vec<Value> {
    let words = [&["logs", "-o", "json"], words].concat();
    parse_lines(&host.jaco_text(&words).unwrap())
}

/// Asserts that no replica's ticks have a gap or a duplicate.
fn assert_consecutive(lines: &[Value]) {
    let mut last = BTreeMap::new();
    for line in lines {
        let text = line["text"].as_str().unwrap();
        if let Some(number) = text.strip_prefix("tick ") {
            let number: u32 = number.parse().unwrap();
            let before = last.insert(line["replica"].as_str(), number);
            assert!(before.is_none_or(|it| it + 1 == number), "{line}");
        }
    }
    assert!(last.len() >= 3, "{last:?}");
}

/// Waits until `holder` has copied a segment that `source` writes from now on. Equal segments have
/// equal file names.
fn await_new_copy(source: &Host, holder: &Host) {
    let files = |host: &Host| -> BTreeSet<_> {
        let files = std::fs::read_dir(host.daemon().data().join("logs")).unwrap();
        let paths = files.map(|it| it.unwrap().path());
        let complete = paths.filter(|path| path.extension().is_none());
        complete
            .map(|it| it.file_name().unwrap().to_owned())
            .collect()
    };
    let (old, mut new) = (files(source), BTreeSet::new());
    poll_until(SOON, "a new segment is copied", || {
        new.extend(files(source).difference(&old).cloned());
        !files(holder).is_disjoint(&new)
    })
    .unwrap();
}

#[test]
fn logs_and_crashes_outlive_replicas_and_nodes() {
    let bed = bed("logs", 3);
    let level = [("log_level", Value::from("info"))];
    bed.host(1).write_config(&level).unwrap();
    bed.form_cluster().unwrap();
    let (first, project) = (bed.host(1), write_shop(&bed));
    transcript::run(&bed, &project, WHILE_RUNNING);

    let slow = first.http_get("shop.example.com", "127.0.0.1:80", "/cgi-bin/slow?1");
    assert_eq!(slow.unwrap().status, 200);
    let top = "node-3~ jaco top --slow\n  GET\n  shop.example.com/cgi-bin/slow \n\
        node-1$ jaco logs shop/tick -f --tail 3 -o json | head -40 > followed";
    transcript::run(&bed, &project, top);
    let followed = std::fs::read_to_string(project.path("followed")).unwrap();
    assert_consecutive(&parse_lines(&followed));

    let merged = logs(first, &["shop/tick", "--since", "1h"]);
    assert_consecutive(&merged);
    let time = |line: &Value| Timestamp::parse(line["at"].as_str().unwrap());
    assert!(merged.iter().map(time).is_sorted());

    // Node 3 copies the archive of node 2, including the lines of containers that still run.
    let running = logs(first, &["shop/tick", "--tail", "1"]);
    let running = running.iter().find(|it| it["host"] == "node-2").unwrap();
    let replica = running["replica"].as_str().unwrap();
    await_new_copy(bed.host(2), bed.host(3));
    bed.host(2).kill_daemon().unwrap();
    let copied = logs(first, &[replica]);
    assert_eq!(copied[0]["text"], "tick 1");
    assert!(copied[0]["archived_container"].is_string(), "{copied:?}");
    transcript::run(&bed, &project, AFTER_THE_LOSS);
}
