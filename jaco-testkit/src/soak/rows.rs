//! The soak tests of `jaco-lab`. Each creates its own test cluster, repeats one kind of fault, and
//! prints a result row.

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::leader::{Case, Rollouts};
use super::partition::Recovery;
use super::{churn, days, leader, partition, pressure};
use crate::bed::Bed;
use crate::project::Project;

fn bed() -> Result<Bed> {
    Bed::builder().name("soak").hosts(3).build()
}

/// Kills random daemons during a stream of applies.
///
/// # Errors
///
/// Fails if an acknowledged apply is lost or the test cluster fails.
pub fn kills(rounds: usize, seed: u64) -> Result<()> {
    let bed = bed()?;
    bed.form_cluster()?;
    let kills = super::kills(&bed, rounds, seed)?;
    println!(
        "soak kills rounds={} failures={} acknowledged={} refused={} seed={seed}",
        kills.rounds, kills.lost, kills.acknowledged, kills.refused
    );
    Ok(())
}

/// Kills the leader in the middle of each rollout step.
///
/// # Errors
///
/// Fails if a rollout ends differently from an undisturbed one, or the test cluster fails.
pub fn leader_kills(rounds: usize) -> Result<()> {
    let bed = bed()?;
    leader::prepare(&bed)?;
    let mut rollouts = Rollouts::new(&bed)?;
    let mut failures = 0;
    for (round, case) in (1..=rounds).zip(Case::all()) {
        match rollouts.disturb(case) {
            Ok(()) => eprintln!("round {round}: {case}: as undisturbed"),
            Err(error) => {
                failures += 1;
                eprintln!("round {round}: {case}: {error:#}");
            }
        }
    }
    println!("soak leader_kills rounds={rounds} failures={failures}");
    ensure!(
        failures == 0,
        "{failures} rollouts had an unexpected outcome"
    );
    Ok(())
}

/// Partitions a host and heals the partition.
///
/// # Errors
///
/// Fails if an invariant is violated or the test cluster fails.
pub fn partitions(rounds: usize) -> Result<()> {
    let bed = bed()?;
    bed.form_cluster()?;
    let project = Project::new("soak-partition")?;
    partition::prepare(&bed, &project)?;
    let mut recoveries = Vec::new();
    for round in 1..=rounds {
        let recovery = partition::partition_and_heal(&bed, &format!("round-{round}"))?;
        eprintln!("round {round}: {recovery:?}");
        recoveries.push(recovery);
    }
    let of = |part: fn(&Recovery) -> Duration| figures(recoveries.iter().map(part));
    let (mesh, names) = (of(|r| r.mesh), of(|r| r.names));
    let (ready, spread) = (of(|r| r.ready), of(|r| r.spread));
    println!(
        "soak partition rounds={rounds} failures=0 mesh_s={mesh} names_s={names} \
         ready_s={ready} spread_s={spread}"
    );
    Ok(())
}

/// Churns replicas, and compares the hosts with a fresh rendering of the state.
///
/// # Errors
///
/// Fails if a resource leaks or the test cluster fails.
pub fn churn(rounds: usize) -> Result<()> {
    let bed = bed()?;
    bed.form_cluster()?;
    let project = Project::new("soak-churn")?;
    churn::prepare(&bed, &project)?;
    churn::check_hosts_match_state(&bed)?;
    let seen = churn::churn(&bed, |moves| moves < rounds)?;
    churn::check_hosts_match_state(&bed)?;
    let (gone, late) = (seen.named_for.len(), Duration::from_secs(1));
    let late = seen.named_for.iter().filter(|time| **time > late).count();
    println!(
        "soak churn rounds={rounds} failures={late} replicas_gone={gone} named_for_s={}",
        figures(seen.named_for.into_iter())
    );
    ensure!(
        late == 0,
        "{late} replicas stayed in DNS for more than a second"
    );
    Ok(())
}

/// Loads one node until a replica is moved, and watches for a second move.
///
/// # Errors
///
/// Fails unless exactly one replica moves, or if the test cluster fails.
pub fn pressure() -> Result<()> {
    let bed = bed()?;
    let project = Project::new("soak-pressure")?;
    pressure::prepare(&bed, &project)?;
    let moved = pressure::one_move(&bed)?;
    println!(
        "soak pressure moves=1 failures=0 after_s={:.0} {}",
        moved.after.as_secs_f64(),
        moved.event
    );
    Ok(())
}

/// Injects random faults of every kind into a cluster that is in use.
///
/// # Errors
///
/// Fails if an acknowledged write is lost, the cluster does not converge, a resource leaks, or the
/// test cluster fails.
pub fn days(minutes: u64, seed: u64) -> Result<()> {
    let mut bed = bed()?;
    let found = days::run(&bed, Duration::from_secs(minutes * 60), seed);
    let found = found.inspect_err(|_| bed.fail())?;
    let (used, mut row) = (found.used, String::new());
    for (fault, count) in &found.faults {
        write!(row, " {}={count}", format!("{fault:?}").to_lowercase())?;
    }
    // Report the daemon that was never restarted.
    if let Some((before, after)) = found.inventories.last() {
        let memory = (before.memory_mb, after.memory_mb);
        let descriptors = (before.descriptors, after.descriptors);
        write!(row, " memory_mb={}/{}", memory.0, memory.1)?;
        write!(row, " descriptors={}/{}", descriptors.0, descriptors.1)?;
    }
    for (host, (before, after)) in bed.hosts().iter().zip(&found.inventories) {
        eprintln!("{}: {before:?}, then {after:?}", host.name());
    }
    println!(
        "soak days rounds={} failures=0 minutes={minutes} seed={seed} applied={} refused={} \
         lost=0 written={} served={} failed={} failed_elsewhere={} converged_s={}{row}",
        found.faults.values().sum::<usize>(),
        used.applied.len(),
        used.refused,
        used.noted.len(),
        used.served,
        used.failed,
        used.failed_elsewhere,
        figures(found.recoveries.into_iter()),
    );
    Ok(())
}

/// Formats the median and the maximum, in seconds.
pub(super) fn figures(times: impl Iterator<Item = Duration>) -> String {
    let mut times: Vec<f64> = times.map(|time| time.as_secs_f64()).collect();
    times.sort_by(f64::total_cmp);
    let median = times.get(times.len() / 2).copied().unwrap_or(0.0);
    let worst = times.last().copied().unwrap_or(0.0);
    format!("{median:.2}/{worst:.2}")
}
