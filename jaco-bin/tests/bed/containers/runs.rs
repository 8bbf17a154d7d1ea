//! One-off containers, started by `jaco run` and by schedules.

use std::process::{Command, Stdio};

use anyhow::ensure;
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;

use crate::support::{apply, containers, refusal, shell};

/// Deploys a stateful service that fails to start, and a service that runs every minute.
fn deploy(bed: &Bed, project: &Project) {
    let compose = format!(
        "services:\n  db:\n    image: '{image}'\n    volumes: ['db:/data']\n    \
         command: sh -c 'cat /data/schema && sleep 600'\n    environment: {{GREETING: hello}}\n  \
         nightly:\n    image: '{image}'\n    command: sh -c 'echo done; exit 3'\n\
         volumes: {{db: {{}}}}\n",
        image = bed.image("sleep:1")
    );
    project.write("compose.yaml", &compose).unwrap();
    let jaco = "deployment: jobs\nservices:\n  - {name: nightly, schedule: '* * * * *'}\n";
    project.write("jaco.yaml", jaco).unwrap();
    let words = ["apply", &project.path("jaco.yaml"), "--no-wait"];
    bed.host(1).jaco_text(&words).unwrap();
}

/// Returns the status rows of one-off containers.
fn one_offs(host: &Host) -> Vec<Value> {
    let status = host.jaco_json(&["status", "jobs"]).unwrap();
    let rows = status["replicas"].as_array().unwrap().iter();
    rows.filter(|row| row["one_off"] == true).cloned().collect()
}

pub(in crate::bed) fn one_off_runs_attached_and_on_schedule(bed: &Bed) {
    let host = bed.host(1);
    let project = Project::new("runs").unwrap();
    deploy(bed, &project);

    // The service fails until the run has written the schema to their shared volume.
    let run = ["run", "jobs/db"];
    let made = shell(
        host,
        &run,
        "cat > /data/schema; echo $GREETING; exit 7",
        Some(b"v1"),
    );
    assert_eq!((made.0, made.1.trim()), (7, "hello"), "{made:?}");
    for host in bed.hosts() {
        let read = shell(host, &run, "cat /data/schema; echo oops >&2", None);
        assert_eq!(read, (0, "v1".to_owned(), "oops\n".to_owned()));
        let long = vec![b'x'; 3 << 20];
        let counted = shell(host, &run, "wc -c", Some(&long));
        assert_eq!((counted.0, counted.1.trim()), (0, "3145728"));
    }
    host.jaco_text(&["restart", "jobs/db"]).unwrap();

    // The container is removed however its caller exits.
    let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
    command.args(["run", "jobs/db", "--", "sleep", "600"]);
    command.envs(host.environment()).stdout(Stdio::null());
    let mut caller = host.enter(|| command.spawn()).unwrap().unwrap();
    let running = || one_offs(host).iter().any(|row| row["state"] == "running");
    poll_until(SOON, "it runs and is shown", running).unwrap();
    caller.kill().unwrap();
    caller.wait().unwrap();
    poll_until(SOON, "it is removed", || !running()).unwrap();

    let refused = refusal(host, &["run", "jobs/nothing"]);
    assert_eq!(refused["code"], "service_not_found");

    // The schedule starts a run every minute; its log and exit code are kept.
    let failed = || -> Vec<Value> {
        let all = one_offs(host).into_iter();
        all.filter(|row| row["details"]["exit_code"] == "3")
            .collect()
    };
    poll_until(SOON, "a scheduled run", || !failed().is_empty()).unwrap();
    let scheduled = failed().len();
    let now = || host.jaco_text(&["run", "--now", "--no-wait", "jobs/nightly"]);
    poll_ok(SOON, "a manually started run", now).unwrap();
    poll_until(SOON, "it has ended", || failed().len() > scheduled).unwrap();
    poll_until(SOON, "a run that is awaited fails", || {
        let error = host
            .jaco_text(&["run", "--now", "jobs/nightly"])
            .unwrap_err();
        error.to_string().contains("has failed")
    })
    .unwrap();
    poll_ok(SOON, "the logs", || {
        let logs = host.jaco_text(&["logs", "jobs/nightly"])?;
        ensure!(logs.lines().count() > 1 && logs.contains("done"), "{logs}");
        Ok(())
    })
    .unwrap();

    let no_schedule = "deployment: jobs\nservices: [{name: nightly, replicas: 0}]\n";
    project.write("jaco.yaml", no_schedule).unwrap();
    apply(host, &project);
    let left = || {
        let hosts = bed.hosts().iter();
        hosts
            .flat_map(containers)
            .map(|(name, _)| name)
            .collect::<Vec<_>>()
    };
    let only_the_service = || matches!(&*left(), [name] if name.starts_with("jobs-db-"));
    poll_until(SOON, "all runs are removed", only_the_service)
        .unwrap_or_else(|error| panic!("{error}: {:?}", left()));
}
