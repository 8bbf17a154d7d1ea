//! Injects a panic and a hang into loops of a real daemon while clients send requests.
//!
//! `jaco-daemon/tests/supervision.rs` does so for every loop of a fake machine.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::ensure;
use jaco_testkit::bed::{Daemon, Host, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;
use serde_json::{Value, json};

use crate::support::traffic::under_load;
use crate::support::{apply, bed, containers, deploy_web, replicas};

const METRICS: &str = "127.0.0.1:9464";
/// Each injected fault, and the cause that the daemon must report.
const FAULTS: [(&str, &str); 2] = [("panic", "panicked"), ("hang", "hung")];
/// The first two serve requests and run containers. A fake machine lacks the third.
const CRASHED_LOOPS: [&str; 3] = ["ingress", "runtime", "sources"];

fn metrics(host: &Host) -> anyhow::Result<String> {
    Ok(host.http_get("localhost", METRICS, "/metrics")?.text())
}

/// Restarts the daemon after it exits, as systemd would.
fn restart_after_exit(host: &Host) {
    poll_until(SOON, "jacod exits", || host.daemon().pid().is_none()).unwrap();
    host.start_daemon().unwrap();
}

fn assert_crash_is_visible(host: &Host, name: &str, cause: &str) {
    poll_ok(SOON, "metrics and doctor show the crash", || {
        let page = metrics(host)?;
        let sample = format!("jaco_loop_crashes_total{{loop=\"{name}\",cause=\"{cause}\"}} 1");
        ensure!(page.contains(&sample), "{page}");
        let findings = String::from_utf8(host.jaco(&["doctor", "-o", "json"])?.stdout)?;
        ensure!(
            findings.contains(&format!("the {name} loop {cause} at")),
            "{findings}"
        );
        Ok(())
    })
    .unwrap();
    let log = std::fs::read_to_string(host.daemon().log()).unwrap();
    let last = log.lines().rfind(|line| line.contains("loop crashed"));
    let event: Value = serde_json::from_str(last.unwrap()).unwrap();
    assert_eq!([&event["loop"], &event["cause"]], [name, cause]);
}

fn start_times(host: &Host) -> Vec<String> {
    let inspect = |id: String| host.docker_text(&["inspect", "-f", "{{.State.StartedAt}}", &id]);
    containers(host)
        .into_values()
        .map(|id| inspect(id).unwrap())
        .collect()
}

#[test]
fn crashed_loop_restarts_the_daemon_and_nothing_else() {
    let bed = bed("loops", 1);
    let host = bed.host(1);
    host.daemon().manage().unwrap();
    host.write_config(&[("metrics_addr", json!(METRICS))])
        .unwrap();
    bed.form_cluster().unwrap();
    // A loop that is missing from the list would go untested.
    let page = poll_ok(SOON, "metrics are served", || metrics(host)).unwrap();
    let samples = page
        .lines()
        .filter(|line| line.starts_with("jaco_loop_passes_total"));
    let names = samples.filter_map(|line| line.split('"').nth(1));
    let is_task = |name: &str| {
        name.ends_with("_recovery") || ["volume_check", "address_change"].contains(&name)
    };
    let loops: BTreeSet<&str> = names.filter(|name| !is_task(name)).collect();
    assert_eq!(loops, Daemon::LOOPS.iter().copied().collect());

    let project = Project::new("loops").unwrap();
    deploy_web(&bed, &project, 1);
    apply(host, &project);
    let started = start_times(host);
    under_load(&bed, |_| {
        for (fault, cause) in FAULTS {
            let mut slowest = Duration::ZERO;
            for name in CRASHED_LOOPS {
                host.daemon().inject_fault(name, fault).unwrap();
                let injected = Instant::now();
                restart_after_exit(host);
                assert_crash_is_visible(host, name, cause);
                slowest = slowest.max(injected.elapsed());
            }
            println!("{fault}: back and reported after at most {slowest:.1?}");
        }
        assert_eq!(start_times(host), started);

        // The next process completes the work of a replica's task.
        for (fault, cause) in FAULTS {
            for (task, count) in [("container_start", 2), ("container_removal", 1)] {
                host.daemon().inject_fault(task, fault).unwrap();
                // The daemon may exit before it answers.
                host.jaco(&["scale", &format!("web/web={count}"), "--no-wait"])
                    .unwrap();
                restart_after_exit(host);
                assert_crash_is_visible(host, task, cause);
                poll_until(SOON, "the service is scaled", || {
                    replicas(host, "web", "running") == count && containers(host).len() == count
                })
                .unwrap();
            }
        }
    });
}
