//! Usage history for the plots: up to an hour of samples, taken since the console started. The
//! cluster itself stores only current usage.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use jaco_core::id::NodeName;
use jaco_core::time::Timestamp;
use jaco_core::view::cluster::Usage;
use jaco_core::view::top::Top;
use serde::Serialize;

/// Interval between usage samples.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);
/// Maximum age of a sample.
const RETENTION: Duration = Duration::from_secs(3_600);

/// The samples, oldest first.
#[derive(Default, Serialize)]
pub(super) struct Recorder {
    samples: VecDeque<PlotSample>,
}

#[derive(Serialize)]
struct PlotSample {
    at: Timestamp,
    /// Usage of the nodes that have reported recently.
    nodes: BTreeMap<NodeName, Shares>,
    requests_per_minute: u64,
    errors_per_minute: u64,
}

/// A node's usage, in thousandths of its capacity.
#[derive(Serialize)]
struct Shares {
    cpu: u64,
    memory: u64,
}

impl Recorder {
    /// Adds a sample and drops expired ones.
    pub(super) fn record(&mut self, at: Timestamp, top: &Top) {
        let share = |usage: Usage| (usage.used? * 1_000).checked_div(usage.capacity);
        let nodes = top.nodes.iter().filter_map(|node| {
            let cpu = share(node.cpu)?;
            let memory = share(node.memory)?;
            Some((node.hostname.clone(), Shares { cpu, memory }))
        });

        self.samples.push_back(PlotSample {
            at,
            nodes: nodes.collect(),
            requests_per_minute: top
                .routes
                .iter()
                .map(|route| route.requests_per_minute)
                .sum(),
            errors_per_minute: top.routes.iter().map(|route| route.errors_per_minute).sum(),
        });
        self.samples
            .retain(|sample| at.since(sample.at) <= RETENTION);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn console_keeps_one_hour_of_samples() {
        let mut recorder = Recorder::default();
        for tick in 0..1_000 {
            let at = Timestamp(0) + INTERVAL * tick;
            recorder.record(at, &Top::default());
        }
        assert_eq!(recorder.samples.len(), 361);
        assert_eq!(recorder.samples[360].at.0, 9_990_000);
    }
}
