//! A node whose engine is frozen, as on a host that swaps.

use anyhow::ensure;
use jaco_testkit::bed::{Host, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{apply, bed, containers, replicas};

fn signal_engine(host: &Host, signal: Signal) {
    kill(Pid::from_raw(host.engine().pid().unwrap()), signal).unwrap();
}

/// Freezes the engine, and waits until the cluster has noticed.
fn freeze(host: &Host, observer: &Host) {
    signal_engine(host, Signal::SIGSTOP);
    poll_ok(SOON, "doctor reports the engine", || {
        let findings = String::from_utf8(observer.jaco(&["doctor"])?.stdout)?;
        ensure!(findings.contains("Docker is"), "{findings}");
        Ok(())
    })
    .unwrap();
}

#[test]
fn slow_engine_costs_no_container_and_removal_waits_for_it() {
    let bed = bed("frozen", 2);
    bed.form_cluster().unwrap();
    let (leader, slow) = (bed.host(1), bed.host(2));

    let project = Project::new("slow-engine").unwrap();
    let image = bed.image("web:1");
    let compose = format!("services: {{web: {{image: '{image}', deploy: {{mode: global}}}}}}");
    project.write("compose.yaml", &compose).unwrap();
    project.write("jaco.yaml", "deployment: shop").unwrap();
    apply(leader, &project);
    let before = containers(slow);

    freeze(slow, leader);
    signal_engine(slow, Signal::SIGCONT);
    poll_until(SOON, "both replicas run", || {
        replicas(leader, "shop", "running") == 2
    })
    .unwrap();
    assert_eq!(containers(slow), before);

    freeze(slow, leader);
    leader
        .jaco_text(&["node", "remove", &slow.name(), "--force", "--yes"])
        .unwrap();
    poll_until(SOON, "the first removal times out", || {
        slow.daemon()
            .log_tail(20)
            .contains("failed to remove containers")
    })
    .unwrap();

    signal_engine(slow, Signal::SIGCONT);
    poll_until(SOON, "the containers are removed", || {
        containers(slow).is_empty()
    })
    .unwrap();
}
