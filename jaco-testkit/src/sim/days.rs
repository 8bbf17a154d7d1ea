//! Simulates one cluster for days. Each hour has ten minutes of faults, after which the cluster
//! must converge and become idle. The invariants are checked throughout.

use jaco_core::cluster::Command;

use super::clock::STEP_MILLIS;
use super::rule::{Broken, hold};
use super::simulation::Simulation;

const STEPS_PER_HOUR: u64 = 3_600_000 / STEP_MILLIS;
/// The number of steps with faults at the start of each hour, and without log entries at its end.
const TEN_MINUTES: u64 = STEPS_PER_HOUR / 6;
/// The maximum growth factor of the state after the first hours. The workload stays constant.
const GROWTH: usize = 2;
const FIRST_HOURS: usize = 3;

/// The statistics of one long run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Days {
    /// The number of committed entries.
    pub entries: usize,
    /// The number of terms with a leader.
    pub terms: usize,
    /// The size of the state after each hour, in bytes of JSON.
    pub sizes: Vec<usize>,
    /// A prefix of the SHA-256 of the final state.
    pub state: u64,
}

/// Runs the cluster of a seed for `hours` simulated hours.
///
/// # Errors
///
/// Returns the violated invariant and its step.
pub fn days(seed: u64, hours: u64) -> Result<Days, Broken> {
    let mut simulation = Simulation::new(seed);
    let mut sizes = Vec::new();
    for hour in 1..=hours {
        let size = simulation.live_until(hour * STEPS_PER_HOUR);
        sizes.push(size.map_err(|broken| format!("hour {hour}: {broken}"))?);
        let first = sizes.iter().take(FIRST_HOURS).max();
        let most = first.map_or(0, |first| first * GROWTH);
        hold!(sizes.last() <= Some(&most), "the state grows: {sizes:?}");
    }
    Ok(Days {
        entries: simulation.witness.committed(),
        terms: simulation.witness.terms(),
        sizes,
        state: simulation.fingerprint(),
    })
}

impl Simulation {
    /// Simulates one hour and returns the final size of the state.
    fn live_until(&mut self, end: u64) -> Result<usize, Broken> {
        self.calm = false;
        self.disturb_until(self.step + TEN_MINUTES)?;
        self.calm()?;
        self.converge()?;
        // Rebalancing moves one replica at a time.
        self.pass_until(end - TEN_MINUTES)?;
        let before = self.witness.committed();
        self.pass_until(end)?;
        self.converge()?;
        let commands = self.nodes[0].raft.log[before..].iter();
        let mut commands = commands.map(|entry| &entry.proposal.command);
        // The CA keeps rejecting orders, so certificate retries continue.
        let odd = commands.find(|command| !matches!(command, Command::Certificate { .. }));
        hold!(odd.is_none(), "the cluster does not become idle: {odd:?}");
        // Discard the history, as a snapshot would.
        let state = self.nodes[0].state.clone();
        let size = serde_json::to_vec(&state)
            .expect("a state is plain data")
            .len();
        self.ledger.start_from(state);
        Ok(size)
    }

    fn pass_until(&mut self, end: u64) -> Result<(), Broken> {
        while self.step < end {
            self.tick()?;
        }
        Ok(())
    }
}
