//! The sudden loss of a host while a client writes to each kind of volume.
//!
//! With default settings, no service may start without an acknowledged write. `JACO_SOAK_ROUNDS`
//! sets the number of losses. Every fifth one meets a deployment that has only just started.

use std::thread;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok};
use jaco_testkit::project::Project;

use crate::support::bed;

const KINDS: [&str; 5] = ["named", "unnamed", "bind", "host", "external"];

/// Prints each row once it is written. The first argument is the round.
const CLIENT: &str =
    "row=0; while row=$((row + 1)) && echo $0.$row >>/data/rows; do echo $0.$row; done";

fn random_time(max_millis: u32) -> Duration {
    let nanos = SystemTime::UNIX_EPOCH.elapsed().unwrap().subsec_nanos();

    Duration::from_millis((nanos % max_millis).into())
}

/// Deploys a service for each kind on `home`, without tying any of them to it.
fn deploy(bed: &Bed, project: &Project, name: &str, home: &Host) {
    let base = format!(
        "image: '{}', stop_signal: SIGKILL, restart: always",
        bed.image("sleep:1")
    );
    let host_path = project.path(name);
    let compose = format!(
        "
services:
  named: {{{base}, volumes: ['named:/data']}}
  unnamed: {{{base}, volumes: [/data]}}
  bind: {{{base}, volumes: ['./bind:/data']}}
  host: {{{base}, volumes: ['{host_path}:/data']}}
  external: {{{base}, volumes: ['external:/data']}}
volumes: {{named: {{}}, external: {{external: true, name: {name}}}}}
"
    );
    project.write("compose.yaml", &compose).unwrap();
    project.write("bind/rows", "").unwrap();
    project.write(&format!("{name}/rows"), "").unwrap();
    project
        .write("jaco.yaml", &format!("deployment: {name}"))
        .unwrap();

    let others = || {
        bed.hosts()
            .iter()
            .filter(|host| host.index() != home.index())
    };
    for host in bed.hosts() {
        host.docker_text(&["volume", "create", name]).unwrap();
    }
    for other in others() {
        home.jaco_text(&["node", "drain", &other.name(), "--no-wait"])
            .unwrap();
    }

    let file = project.path("jaco.yaml");
    home.jaco_text(&["apply", &file, "--no-wait"]).unwrap();
    poll_ok(SOON, "all services are placed", || {
        let status = home.jaco_json(&["status", name])?;
        ensure!(status["replicas"][KINDS.len() - 1].is_object(), "{status}");
        Ok(())
    })
    .unwrap();
    for other in others() {
        home.jaco_text(&["node", "undrain", &other.name()]).unwrap();
    }
}

fn containers(host: &Host, name: &str, filter: &str) -> Result<Vec<String>> {
    let own = format!("label=jaco.deployment={name}");
    let listed = host.docker_text(&["ps", "--quiet", "--filter", &own, "--filter", filter])?;

    Ok(listed.lines().map(str::to_owned).collect())
}

fn running(host: &Host, name: &str, kind: &str) -> String {
    poll_ok(SOON, &format!("{kind} runs"), || {
        let found = containers(host, name, &format!("label=jaco.service={kind}"))?;
        found.into_iter().next().context("it has no container")
    })
    .unwrap()
}

/// Kills a host under the clients, and returns the last acknowledged row of each kind.
fn kill_under_writes(home: &Host, name: &str, round: usize) -> [String; KINDS.len()] {
    let ids = KINDS.map(|kind| running(home, name, kind));

    thread::scope(|scope| {
        let clients = ids.each_ref().map(|id| {
            scope.spawn(move || {
                poll_ok(SOON, "a write is acknowledged", || {
                    let output =
                        home.docker(&["exec", id, "sh", "-c", CLIENT, &round.to_string()])?;
                    let rows = String::from_utf8(output.stdout)?;
                    let last = rows.split_inclusive('\n').rfind(|row| row.ends_with('\n'));
                    Ok(last.context("the container is paused")?.trim().to_owned())
                })
            })
        });
        for id in &ids {
            let has_row = format!("tail -n 2 /data/rows | grep -q '^{round}[.]'");
            let check = || home.docker_text(&["exec", id, "sh", "-c", &has_row]);
            poll_ok(SOON, "the client writes", check).unwrap();
        }
        thread::sleep(random_time(1_000));

        home.power_off().unwrap();

        clients.map(|client| client.join().unwrap().unwrap())
    })
}

/// The hosts share one file system, so a path of the host would have its rows on any of them.
fn assert_nowhere_else(bed: &Bed, name: &str, home: &Host) {
    for other in bed
        .hosts()
        .iter()
        .filter(|host| host.index() != home.index())
    {
        let started = containers(other, name, "label=jaco.service").unwrap();
        assert!(started.is_empty(), "{} has {started:?}", other.name());
    }
}

#[test]
fn no_service_starts_without_an_acknowledged_write() {
    let rounds = std::env::var("JACO_SOAK_ROUNDS").map_or(3, |rounds| rounds.parse().unwrap());
    let (bed, project) = (bed("writers", 3), Project::new("writers").unwrap());
    bed.form_cluster().unwrap();

    for round in 0..rounds {
        let name = &format!("writers{}", round / 5);
        let home = bed.host(1 + round / 5 % 3);
        if round % 5 == 0 {
            deploy(&bed, &project, name, home);
        }

        let acknowledged = kill_under_writes(home, name, round);
        let outage = random_time(12_000);
        let lost_at = Instant::now();
        while lost_at.elapsed() < outage {
            assert_nowhere_else(&bed, name, home);
            thread::sleep(Duration::from_secs(1));
        }

        home.link_up().unwrap();
        home.start_engine().unwrap();
        home.start_daemon().unwrap();
        for (kind, row) in KINDS.iter().zip(&acknowledged) {
            let id = running(home, name, kind);
            let find = || home.docker_text(&["exec", &id, "grep", "-qx", row, "/data/rows"]);
            poll_ok(SOON, &format!("{kind} has the row {row}"), find).unwrap();
        }
        assert_nowhere_else(&bed, name, home);
        println!("round {round}: down for {outage:.1?}, kept {acknowledged:?}");

        if round % 5 == 4 {
            poll_ok(SOON, "the deletion", || home.jaco_text(&["delete", name])).unwrap();
        }
    }
}
