//! A real PostgreSQL whose data is in a volume that only its image declares.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok};
use jaco_testkit::project::Project;

use crate::support;
use crate::support::postgres::{push_image, query};
use crate::support::{apply, bed};

const PORT: u16 = 5432;
const UPDATES: usize = 20;
const KILLS: usize = 5;
const ENGINE_RESTARTS: usize = 3;

fn write(project: &Project, image: &str, update: usize) {
    let compose = format!(
        "services:\n  db:\n    image: {image}\n    ports: ['{PORT}:{PORT}']\n    \
         environment: {{UPDATE: '{update}'}}\n    \
         stop_signal: SIGINT\n    \
         deploy: {{update_config: {{monitor: 0s}}}}\n"
    );
    project.write("compose.yaml", &compose).unwrap();
}

/// Returns the host that runs the database.
fn home(bed: &Bed) -> &Host {
    let node = poll_ok(SOON, "a replica", || {
        let status = bed.host(1).jaco_json(&["status", "pg"])?;
        let node = status["replicas"][0]["host"].as_str();
        node.map(str::to_owned).with_context(|| status.to_string())
    })
    .unwrap();
    bed.hosts().iter().find(|host| host.name() == node).unwrap()
}

/// Waits until the database answers again.
fn answers(host: &Host) {
    poll_ok(SOON, "the database answers", || {
        query(host, PORT, "SELECT 1")
    })
    .unwrap();
}

#[test]
fn postgres_loses_no_rows_to_updates_and_crashes() {
    let bed = bed("pg", 2);
    bed.form_cluster().unwrap();
    let project = Project::new("pg").unwrap();
    let image = push_image(&bed, &project).unwrap();
    project.write("jaco.yaml", "deployment: pg\n").unwrap();
    write(&project, &image, 0);
    let host = bed.host(1);
    apply(host, &project);
    answers(host);
    query(host, PORT, "CREATE TABLE acked (number int PRIMARY KEY)").unwrap();
    let first = home(&bed).name();

    let (acked, is_over) = (Mutex::new(BTreeSet::new()), AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut number = 0;
            while !is_over.load(Ordering::Relaxed) {
                number += 1;
                let row = format!("INSERT INTO acked VALUES ({number})");
                if query(host, PORT, &row).is_ok() {
                    acked.lock().unwrap().insert(number);
                }
                thread::sleep(Duration::from_millis(20));
            }
        });
        let end = End(&is_over);
        for update in 1..=UPDATES {
            write(&project, &image, update);
            apply(host, &project);
            if update % (UPDATES / KILLS) == 0 {
                let home = home(&bed);
                let list = ["ps", "--quiet", "--filter", "name=pg-db"];
                let ids = home.docker_text(&list).unwrap();
                home.docker_text(&["kill", ids.lines().next().unwrap()])
                    .unwrap();
                answers(host);
            }
            if update % (UPDATES / ENGINE_RESTARTS) == 0 {
                let engine = home(&bed).engine();
                engine.stop().unwrap();
                engine.start().unwrap();
                answers(host);
            }
        }
        drop(end);
    });

    assert_eq!(home(&bed).name(), first, "data stays on its node");
    let acked = acked.into_inner().unwrap();
    assert!(acked.len() > 50, "only {} rows were written", acked.len());
    let rows = poll_ok(SOON, "the rows", || {
        query(host, PORT, "SELECT number FROM acked")
    })
    .unwrap();
    let rows: BTreeSet<i32> = rows.lines().map(|row| row.parse().unwrap()).collect();
    let lost: Vec<_> = acked.difference(&rows).collect();
    assert!(lost.is_empty(), "of {}: {lost:?}", acked.len());

    // The volume is listed until the deployment is deleted, which removes it.
    let volumes = || host.jaco_json(&["volume", "list", "pg"]);
    let listed = volumes().unwrap();
    assert_eq!(
        listed["volumes"][0]["volume"],
        format!("db:{}", support::postgres::DATA)
    );
    assert_eq!(listed["volumes"].as_array().unwrap().len(), 1, "{listed}");
    host.jaco_text(&["delete", "pg"]).unwrap();
    poll_ok(SOON, "the volume is removed", || {
        let listed = volumes()?;
        ensure!(
            listed["volumes"].as_array().is_some_and(Vec::is_empty),
            "{listed}"
        );
        Ok(())
    })
    .unwrap();
}

/// Stops the writer on drop, even if the test fails.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
