//! Puts real load on one node, and checks that exactly one replica moves to another.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::status::overview::Status;
use serde_json::Value;

use crate::bed::{Bed, SOON, poll_until};
use crate::project::Project;

const DEPLOYMENT: &str = "burn";
/// The number of services. Each has one replica, so a move leaves no service unbalanced.
const SERVICES: usize = 8;
/// The average needs ten minutes to reach the trigger, and a replica's cooldown is as long.
const UNTIL_MOVED: Duration = Duration::from_secs(1_800);
/// Time to watch for a second move; longer than a target's cooldown.
const QUIET_PERIOD: Duration = Duration::from_secs(180);

/// The polling interval. Frequent polls would take CPU time from the load.
const PAUSE: Duration = Duration::from_secs(5);

/// The observed move of a replica.
#[derive(Clone, Debug)]
pub struct Move {
    /// The time from the start of the load until the move.
    pub after: Duration,
    /// The audit event of the move.
    pub event: Value,
}

/// Forms a cluster in which each node measures only its own containers, and puts load on node-1.
///
/// # Errors
///
/// Fails if the load does not start.
pub fn prepare(bed: &Bed, project: &Project) -> Result<()> {
    for host in bed.hosts() {
        host.daemon().enclose();
    }
    bed.form_cluster()?;
    let image = bed.image("sleep:1");
    // With few CPU shares, the load uses only idle time and does not starve the daemons.
    let burner = format!(
        "{{image: '{image}', cpu_shares: 16, \
         entrypoint: [/bin/sh, -c, 'trap \"exit 0\" TERM; while :; do :; done']}}"
    );
    let (mut compose, mut manifest) = (
        "services:\n".to_owned(),
        format!("deployment: {DEPLOYMENT}\nservices:\n"),
    );
    for number in 1..=SERVICES {
        compose += &format!("  burn-{number}: {burner}\n");
        manifest += &format!("  - {{name: burn-{number}, replicas: 1}}\n");
    }
    project.write("compose.yaml", &compose)?;
    project.write("jaco.yaml", &manifest)?;
    let first = bed.host(1);
    for host in &bed.hosts()[1..] {
        first.jaco_text(&["node", "drain", &host.name()])?;
    }
    first.jaco_text(&["apply", &project.path("jaco.yaml"), "--wait"])?;
    for host in &bed.hosts()[1..] {
        first.jaco_text(&["node", "undrain", &host.name()])?;
    }
    let rows = status(bed)?.replicas;
    let loaded = rows.iter().all(|row| row.host.as_str() == first.name());
    ensure!(
        loaded,
        "the load is not on {} alone: {rows:?}",
        first.name()
    );
    Ok(())
}

/// Waits for the move, checks its figures, and checks that no second move follows.
///
/// # Errors
///
/// Fails unless exactly one replica moves and its figures meet the thresholds.
pub fn one_move(bed: &Bed) -> Result<Move> {
    let begin = Instant::now();
    poll_until(UNTIL_MOVED, "a replica is moved", || {
        thread::sleep(PAUSE);
        moves(bed).is_ok_and(|moves| !moves.is_empty())
    })
    .with_context(|| bed.host(1).jaco_text(&["node", "list"]).unwrap_or_default())?;
    let after = begin.elapsed();
    let event = moves(bed)?.remove(0)["payload"].clone();
    let number = |key: &str| -> Result<f64> {
        let text = event[key].as_str().with_context(|| format!("no {key}"))?;
        Ok(text.parse()?)
    };
    let (source, target) = (number("source_pressure")?, number("target_pressure")?);
    ensure!(event["from"] == bed.host(1).name(), "{event}");
    ensure!(source > 0.85 && source - target >= 0.25, "{event}");
    ensure!(
        number("relief")? >= 0.10 && number("target_after")? < 0.75,
        "{event}"
    );
    poll_until(SOON, "the replica runs on the other node", || {
        status(bed).is_ok_and(|status| {
            let rows = &status.replicas;
            let away = rows.iter().filter(|row| event["to"] == row.host.as_str());
            let running = rows.iter().filter(|row| row.state == ReplicaState::Running);
            away.count() == 1 && running.count() == SERVICES && rows.len() == SERVICES
        })
    })?;
    let moved = Instant::now();
    let mut count = 1;
    poll_until(QUIET_PERIOD + SOON, "no second move follows", || {
        thread::sleep(PAUSE);
        count = moves(bed).map_or(count, |moves| moves.len());
        count > 1 || moved.elapsed() > QUIET_PERIOD
    })?;
    ensure!(count == 1, "{count} moves: {:?}", moves(bed)?);
    Ok(Move { after, event })
}

fn moves(bed: &Bed) -> Result<Vec<Value>> {
    let log = bed
        .host(1)
        .jaco_json(&["audit", "--type", "rebalance_moved"])?;
    Ok(log["events"].as_array().cloned().unwrap_or_default())
}

fn status(bed: &Bed) -> Result<Status> {
    Ok(serde_json::from_value(
        bed.host(1).jaco_json(&["status", DEPLOYMENT])?,
    )?)
}
