//! Injects random faults into a cluster that is in use. No acknowledged write may be lost,
//! everything must converge, and nothing may leak.

mod faults;
mod inventory;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::status::overview::{DeploymentStatus, Status};
use serde_json::json;

use self::faults::{Fault, Faults};
pub use self::inventory::Inventory;
use self::usage::{Usage, Used};
use super::{agree, applied_revisions, churn};
use crate::bed::{Bed, Host, SOON, poll_ok};
use crate::project::Project;

/// The size of each data directory's disk, which some faults fill.
const DISK: usize = 256 << 20;
/// More events than a run produces, so that every apply can be found at its end.
const AUDIT_RETENTION: usize = 100_000;
/// Time without faults at the start, in which the daemons reach their steady state.
const WARM_UP: Duration = Duration::from_secs(20);
/// The timeout for convergence after a fault. It allows for the back-off of failing replicas.
const UNTIL_CONVERGED: Duration = Duration::from_secs(300);

/// The statistics of a successful run.
#[derive(Clone, Debug)]
pub struct Found {
    /// The number of faults of each kind.
    pub faults: BTreeMap<Fault, usize>,
    /// The clients' requests and their results.
    pub used: Used,
    /// Each host's resource counts before and after the faults.
    pub inventories: Vec<(Inventory, Inventory)>,
    /// The time from the end of each fault until convergence.
    pub recoveries: Vec<Duration>,
}

/// Runs the soak for `time` on three hosts whose daemons are not started yet. `seed` selects the
/// faults.
///
/// # Errors
///
/// Fails if an acknowledged write is lost, the cluster does not converge, or a resource leaks.
pub fn run(bed: &Bed, time: Duration, seed: u64) -> Result<Found> {
    for host in bed.hosts() {
        host.daemon().limit_disk(DISK)?;
        host.daemon().own_clock()?;
        host.write_config(&[("audit_retention", json!(AUDIT_RETENTION))])?;
    }
    bed.form_cluster()?;
    let project = Project::new("soak-days")?;
    let usage = Usage::new(bed, &project, seed)?;
    usage.declare("first")?;
    let warm = usage.during(|| {
        thread::sleep(WARM_UP);
        Ok(())
    });
    let (mut used, ()) = warm?;
    settle(bed, &usage, "before")?;
    let before: Vec<Inventory> = bed
        .hosts()
        .iter()
        .map(Inventory::of)
        .collect::<Result<_>>()?;

    let mut faults = Faults::new(bed, &project, seed)?;
    let end = Instant::now() + time;
    let (more, recoveries) = usage.during(|| {
        let mut recoveries = Vec::new();
        while Instant::now() < end {
            faults.next(&usage)?;
            let mended = Instant::now();
            usage.without_changes(|| converge(bed))?;
            recoveries.push(mended.elapsed());
            usage.harmed(None);
        }
        Ok(recoveries)
    })?;
    used.add(more);

    settle(bed, &usage, "after")?;
    nothing_is_lost(bed, &usage, &used)?;
    let after = nothing_leaks(bed, &before)?;
    Ok(Found {
        faults: faults.struck,
        used,
        inventories: before.into_iter().zip(after).collect(),
        recoveries,
    })
}

/// Reapplies everything and waits until it runs, with one `web` replica on each host.
fn settle(bed: &Bed, usage: &Usage<'_>, revision: &str) -> Result<()> {
    usage.declare(revision)?;
    // A rollout can leave the hosts uneven; the scheduler rebalances them afterwards.
    poll_ok(UNTIL_CONVERGED, "each host runs one web replica", || {
        converge(bed)?;
        for host in bed.hosts() {
            let names = containers(host)?;
            let webs = names.iter().filter(|name| name.starts_with("shop-web-"));
            ensure!(webs.count() == 1, "{} runs {names:?}", host.name());
        }
        Ok(())
    })?;
    for host in bed.hosts() {
        poll_ok(SOON, "clients are served", || usage.visit(host))?;
    }
    Ok(())
}

/// Waits until exactly the declared replicas run and all hosts have the same state.
fn converge(bed: &Bed) -> Result<()> {
    poll_ok(UNTIL_CONVERGED, "everything runs as declared", || {
        runs_as_declared(bed)?;
        ensure!(agree(bed)?, "the nodes hold different states");
        Ok(())
    })?;
    churn::check_hosts_match_state(bed)
}

fn runs_as_declared(bed: &Bed) -> Result<()> {
    let status: Status = serde_json::from_value(bed.host(1).jaco_json(&["status"])?)?;
    for row in &status.deployments {
        let is_well = row.status == DeploymentStatus::Active && row.status_details.is_empty();
        ensure!(is_well, "{row:?}");
    }
    for row in &status.replicas {
        // Scheduled runs must have finished; all other replicas must be running.
        let is_running = row.state == ReplicaState::Running;
        ensure!(is_running != row.one_off, "{row:?}");
    }
    for host in bed.hosts() {
        let here = status.replicas.iter();
        let here = here.filter(|row| row.host.as_str() == host.name());
        let named: BTreeSet<String> = here.map(|row| row.id.to_string()).collect();
        let there = containers(host)?;
        ensure!(
            there == named,
            "{} has {there:?}, not {named:?}",
            host.name()
        );
    }
    Ok(())
}

/// Returns the names of all containers on a host, in any state.
fn containers(host: &Host) -> Result<BTreeSet<String>> {
    let names = host.docker_text(&["ps", "--all", "--format", "{{.Names}}"])?;
    Ok(names.lines().map(str::to_owned).collect())
}

fn nothing_is_lost(bed: &Bed, usage: &Usage<'_>, used: &Used) -> Result<()> {
    for host in bed.hosts() {
        let held = applied_revisions(host)?;
        let lost: Vec<&u64> = used.applied.difference(&held).collect();
        ensure!(
            lost.is_empty(),
            "{} has no event of the acknowledged revisions {lost:?}",
            host.name()
        );
    }
    // Unacknowledged writes can be present or absent.
    let record = usage.record().context("read the volume's records")?;
    let acknowledged: BTreeSet<&u64> = used.noted.iter().collect();
    let kept = record
        .into_iter()
        .filter(|note| acknowledged.contains(note));
    let kept: Vec<u64> = kept.collect();
    ensure!(
        kept == used.noted,
        "acknowledged were {:?}, the volume has {kept:?}",
        used.noted
    );
    Ok(())
}

/// Waits until no host has more resources than before, and returns the counts. Scheduled runs raise
/// them temporarily.
fn nothing_leaks(bed: &Bed, before: &[Inventory]) -> Result<Vec<Inventory>> {
    let hosts = bed.hosts().iter().zip(before);
    let after = hosts.map(|(host, before)| {
        poll_ok(SOON, "a host has no more than before", || {
            let after = Inventory::of(host)?;
            let is_fine = after.is_no_more_than(before);
            ensure!(is_fine, "{} had {before:?}, has {after:?}", host.name());
            Ok(after)
        })
    });
    after.collect()
}
