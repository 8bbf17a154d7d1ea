//! A deterministic simulation of real daemons under faults. See `docs/testing.md`.
//!
//! Each host runs `jaco_daemon::Daemon` on fake ports. Tasks share one thread and tokio's paused
//! clock, and the seed chooses their order, every delay and every fault.
//!
//! | module | role |
//! |---|---|
//! | `world` | processes, hosts, clocks and the network |
//! | `group` | the stand-in for raft |
//! | `ports` | the fakes with delays and faults, and the programs in the containers |
//! | `operator`, `manifests`, `faults` | what happens to the cluster, in the order of `scenario` |
//! | `checks`, `convergence`, `drills` | what must hold at all times, and after the faults |
//! | `story` | a second kind of run, which plays the user and judges from outside |
//!
//! For example, a fault kills a daemon after its worker has replaced a volume. The next daemon
//! resumes the move, a container starts, and `checks::data` compares its data with the last write.

mod checks;
mod cluster;
mod convergence;
mod drills;
mod faults;
mod group;
mod manifests;
mod operator;
mod ports;
pub mod responses;
mod runner;
mod scenario;
pub mod story;
mod world;

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::hash::sha256_hex;
use tokio::time::{Instant, sleep};

use self::checks::rule::{Broken, hold};
use self::cluster::SimCluster;
use self::scenario::Scenario;

pub use self::faults::FaultKind;

/// The time during which faults begin: in a run, and in each hour of a long one.
const RUN_FAULTS: Duration = Duration::from_secs(40);
const HOURLY_FAULTS: Duration = Duration::from_secs(600);
const HOUR: Duration = Duration::from_secs(3_600);
/// The maximum growth factor of the state after the first hours.
const GROWTH: usize = 2;
const FIRST_HOURS: usize = 3;
const STEP_MILLIS: u64 = 200;

/// The result of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Run {
    /// The number of committed entries.
    pub entries: usize,
    /// A prefix of the SHA-256 of the final state.
    pub state: u64,
    /// The longest time from the end of the faults to convergence.
    pub converged_after: Duration,
    /// The number of faults, writes, transfers and other notable events.
    pub counts: BTreeMap<&'static str, u64>,
    /// The simulated time, in steps of 200 ms.
    pub steps: u64,
    /// The last term that had a leader.
    pub terms: usize,
    /// The size of the state after each hour of [`days`], in bytes of JSON.
    pub sizes: Vec<usize>,
}

/// The result of [`days`].
pub type Days = Run;

/// Runs the simulation for one seed.
///
/// # Errors
///
/// Returns the first violated invariant.
pub fn run(seed: u64) -> Result<Run, Broken> {
    Scenario::run(seed, FaultKind::of(seed), |scenario| async move {
        let began_at = Instant::now();
        let converged_after = scenario.disturb_and_converge(RUN_FAULTS).await?;
        scenario.drill().await?;
        finish(&scenario.cluster, began_at, converged_after)
    })
}

/// Runs one cluster for `hours`, each of which begins with ten minutes of faults.
///
/// # Errors
///
/// Returns the first violated invariant, or the sizes of a state that keeps growing.
pub fn days(seed: u64, hours: u64) -> Result<Run, Broken> {
    Scenario::run(seed, FaultKind::of(seed), move |scenario| async move {
        let began_at = Instant::now();
        let mut sizes = Vec::new();
        let mut longest = Duration::ZERO;
        for _ in 0..hours {
            let end = sleep(HOUR);
            longest = longest.max(scenario.disturb_and_converge(HOURLY_FAULTS).await?);
            end.await;
            scenario.converge().await?;

            sizes.push(to_json(&scenario.cluster.state()).len());
            let limit = sizes
                .iter()
                .take(FIRST_HOURS)
                .max()
                .map(|size| size * GROWTH);
            hold!(sizes.last().copied() <= limit, "the state grows: {sizes:?}");
        }

        let run = finish(&scenario.cluster, began_at, longest)?;
        Ok(Run { sizes, ..run })
    })
}

fn finish(
    cluster: &SimCluster,
    began_at: Instant,
    converged_after: Duration,
) -> Result<Run, Broken> {
    let state = cluster.state();
    let json = to_json(&state);
    let loaded: Option<ClusterState> = serde_json::from_slice(&json).ok();
    hold!(
        loaded.as_ref() == Some(&*state),
        "a snapshot would change the state"
    );

    Ok(Run {
        entries: state.index as usize,
        state: u64::from_str_radix(&sha256_hex(&json)[..16], 16).expect("it is hexadecimal"),
        converged_after,
        counts: cluster.checks.counts.lock().clone(),
        steps: began_at.elapsed().as_millis() as u64 / STEP_MILLIS,
        terms: state.led_term as usize,
        sizes: Vec::new(),
    })
}

fn to_json(state: &ClusterState) -> Vec<u8> {
    serde_json::to_vec(state).expect("a state is plain data")
}
