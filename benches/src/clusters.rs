//! Runs JACO and Docker Swarm on the same hosts: forms the clusters, finds their leaders and waits
//! for convergence.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_testkit::bed::{Bed, Host, cluster_status, poll_ok, poll_until};
use serde_json::Value;

use crate::peer::processor_times;

/// The timeout of every wait for a cluster.
pub const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(180);

/// Forms a swarm in which every engine is a manager.
///
/// # Errors
///
/// Fails if an engine rejects a command.
pub fn form_swarm(bed: &Bed) -> Result<()> {
    let first = bed.host(1);
    let address = first.address().to_string();
    first.docker_text(&["swarm", "init", "--advertise-addr", &address])?;
    let token = first.docker_text(&["swarm", "join-token", "-q", "manager"])?;
    let peer = format!("{address}:2377");
    for host in &bed.hosts()[1..] {
        host.docker_text(&["swarm", "join", "--token", token.trim(), &peer])?;
    }
    Ok(())
}

/// Returns the host that leads the swarm.
///
/// # Errors
///
/// Fails if there is no leader within [`CONVERGENCE_TIMEOUT`].
pub fn swarm_leader(bed: &Bed) -> Result<&Host> {
    let format = "{{.ManagerStatus.Leader}}";
    poll_ok(CONVERGENCE_TIMEOUT, "the swarm has a leader", || {
        let mut hosts = bed.hosts().iter();
        let leads = |host: &&Host| {
            let answer = host.docker_text(&["node", "inspect", "self", "--format", format]);
            answer.is_ok_and(|text| text.trim() == "true")
        };
        hosts.find(leads).context("no manager is the leader")
    })
}

/// Returns the host that leads the cluster according to `witnesses`.
///
/// # Errors
///
/// Fails if none of them reports a leader within [`CONVERGENCE_TIMEOUT`].
pub fn jaco_leader<'a>(bed: &'a Bed, witnesses: &[&Host]) -> Result<&'a Host> {
    poll_ok(CONVERGENCE_TIMEOUT, "the cluster has a leader", || {
        let statuses = witnesses
            .iter()
            .filter_map(|host| cluster_status(host).ok());
        let mut names = statuses.filter_map(|status| status["leader"].as_str().map(str::to_owned));
        let name = names.next().context("no node reports a leader")?;
        let mut hosts = bed.hosts().iter();
        let leader = hosts.find(|host| host.name() == name);
        leader.context("the leader is not a host of the test cluster")
    })
}

/// Returns all hosts except `host`.
pub fn others<'a>(bed: &'a Bed, host: &Host) -> Vec<&'a Host> {
    let all = bed.hosts().iter();
    all.filter(|other| other.index() != host.index()).collect()
}

/// Waits until every JACO node reports all nodes as ready voters.
///
/// # Errors
///
/// Fails after [`CONVERGENCE_TIMEOUT`].
pub fn wait_for_jaco(bed: &Bed) -> Result<()> {
    let ready = |host: &Host| {
        let status = cluster_status(host).unwrap_or_default();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        nodes.len() == bed.hosts().len() && nodes.iter().all(|node| node["status"] == "ready")
    };
    poll_until(CONVERGENCE_TIMEOUT, "every node of JACO is ready", || {
        bed.hosts().iter().all(ready)
    })?;
    let voters = |host: &Host| {
        let status = cluster_status(host).unwrap_or_default();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        !nodes.is_empty() && nodes.iter().all(|node| node["suffrage"] == "voter")
    };
    poll_until(CONVERGENCE_TIMEOUT, "every node of JACO is a voter", || {
        bed.hosts().iter().any(voters)
    })
}

/// Waits until every swarm manager reports all nodes as ready.
///
/// # Errors
///
/// Fails after [`CONVERGENCE_TIMEOUT`].
pub fn wait_for_swarm(bed: &Bed) -> Result<()> {
    let ready = |host: &Host| {
        let list = host.docker_text(&["node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}"]);
        let list = list.unwrap_or_default();
        list.lines().count() == bed.hosts().len()
            && list
                .lines()
                .all(|line| line == "Ready Leader" || line == "Ready Reachable")
    };
    poll_until(
        CONVERGENCE_TIMEOUT,
        "every manager of the swarm is ready",
        || bed.hosts().iter().all(ready),
    )
}

/// Waits until the engines of `hosts` list exactly `count` running containers with a label.
///
/// # Errors
///
/// Fails after [`CONVERGENCE_TIMEOUT`].
pub fn wait_for_containers(hosts: &[&Host], label: &str, count: usize) -> Result<()> {
    let counted = || -> Result<usize> { hosts.iter().map(|host| running(host, label)).sum() };
    poll_until(
        CONVERGENCE_TIMEOUT,
        &format!("{count} containers with {label}"),
        || counted().is_ok_and(|found| found == count),
    )
}

/// Counts the running containers with a label. Uses the engine's socket directly, because starting
/// `docker` would distort the measurement.
///
/// # Errors
///
/// Fails if the engine does not respond.
pub fn running(host: &Host, label: &str) -> Result<usize> {
    let filters = format!("{{\"label\":[\"{label}\"],\"status\":[\"running\"]}}");
    let encoded: String = filters.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let mut socket = UnixStream::connect(host.engine().socket())?;
    write!(
        socket,
        "GET /v1.41/containers/json?filters={encoded} HTTP/1.0\r\nHost: d\r\n\r\n"
    )?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer)?;
    let (_, body) = answer
        .split_once("\r\n\r\n")
        .context("the engine's response has no body")?;
    let list: Value = serde_json::from_str(body).context("the engine's response is not JSON")?;
    Ok(list.as_array().map_or(0, Vec::len))
}

/// Counts the elections and the nodes that became unreachable, from the logs of all daemons.
///
/// # Errors
///
/// Fails if a log cannot be read.
pub fn alarms(bed: &Bed) -> Result<[usize; 2]> {
    let mut logs = String::new();
    for host in bed.hosts() {
        logs += &std::fs::read_to_string(host.daemon().log())?;
    }
    let events = ["became leader", r#""condition":"Unreachable""#];
    Ok(events.map(|event| logs.matches(event).count()))
}

/// Returns the processor time that a host's daemon has used.
///
/// # Errors
///
/// Fails if the daemon has exited.
pub fn processor_time(host: &Host) -> Result<Duration> {
    let pid = host.daemon().pid().context("a daemon has exited")?;

    Ok(processor_times(pid.try_into()?)?.into_iter().sum())
}

/// Returns the processor time that all daemons have used.
///
/// # Errors
///
/// Fails if one has exited.
pub fn daemon_time(bed: &Bed) -> Result<Duration> {
    bed.hosts().iter().map(processor_time).sum()
}
