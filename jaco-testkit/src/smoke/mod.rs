//! The smoke suite: everyday use of a cluster, on several kinds of hosts.
//!
//! A kind of host is a Docker Engine, its image store and a firewall. The checks run one after the
//! other on a cluster of two such hosts.

mod checks;
mod kind;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Result, ensure};
use parking_lot::Mutex;

use crate::bed::BedBuilder;
use crate::project::Project;
use checks::{CHECKS, Cluster};
pub use kind::{Firewall, Kind, NEWEST, Store, kinds};

/// The results of all checks on one kind of host, in their order.
pub type Outcomes = Vec<(&'static str, Result<()>)>;

/// Runs every check on one kind of host. `builder` supplies the name and the binaries.
///
/// # Errors
///
/// Fails if the cluster cannot be created.
pub fn run(kind: Kind, builder: BedBuilder) -> Result<Outcomes> {
    let project = Project::new(&format!("smoke-{}", kind.name()))?;
    let bed = kind.bed(builder, &project)?;
    if kind.firewall == Firewall::DropsIncoming {
        for host in bed.hosts() {
            host.drop_incoming(&checks::OPEN_PORTS)?;
        }
    }
    bed.form_cluster()?;
    let cluster = Cluster::new(&bed, &project);
    let outcomes = CHECKS.iter().map(|(name, check)| {
        let outcome = check(&cluster);
        eprintln!("{kind} | {name}: {outcome:?}");
        (*name, outcome)
    });
    Ok(outcomes.collect())
}

/// Runs the suite on every kind of host, `at_once` at a time, and prints a table.
///
/// # Errors
///
/// Fails if any check fails.
pub fn matrix(at_once: usize, builder: &BedBuilder) -> Result<()> {
    let kinds: Vec<Kind> = kinds().collect();
    let next = AtomicUsize::new(0);
    let rows = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..at_once {
            scope.spawn(|| {
                loop {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    let Some(kind) = kinds.get(index) else {
                        return;
                    };
                    let builder = builder.clone().name(&format!("smoke{}", kind.name()));
                    let (result, is_fine) = summary(&run(*kind, builder));
                    rows.lock().push((index, result, is_fine));
                }
            });
        }
    });
    let mut rows = rows.into_inner();
    rows.sort();
    println!("| engine | images | firewall | result |\n|---|---|---|---|");
    for (index, result, _) in &rows {
        println!("| {} | {result} |", kinds[*index]);
    }
    let failed = rows.iter().filter(|(.., is_fine)| !is_fine).count();
    ensure!(failed == 0, "checks fail on {failed} kinds of hosts");
    Ok(())
}

/// Returns the result as a table cell, and true if every check passed.
fn summary(outcomes: &Result<Outcomes>) -> (String, bool) {
    let outcomes = match outcomes {
        Ok(outcomes) => outcomes,
        Err(error) => return (format!("no cluster: {error:#}").replace('\n', " "), false),
    };
    let failures = outcomes.iter().filter_map(|(name, outcome)| {
        let error = outcome.as_ref().err()?;
        Some(format!("; {name}: {error:#}").replace('\n', " "))
    });
    let failures: Vec<String> = failures.collect();
    let passed = outcomes.len() - failures.len();
    let text = format!("{passed} of {} passed{}", outcomes.len(), failures.concat());
    (text, failures.is_empty())
}
