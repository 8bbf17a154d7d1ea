//! Distinguishes a slow engine from a stopped engine.
//!
//! A node that reports no engine loses its replicas to other nodes. That is right at once if the
//! engine refuses connections. A slow engine, as on a host that swaps, still has containers
//! that serve, and replacing them would add to its load.

use std::time::Duration;

use crate::cluster::node::{Engine, HostProblem};
use crate::cluster::queries::stranded::SLOW_ENGINE;

/// The duration from which a failed call has timed out, instead of being refused.
const SLOW_CALL: Duration = Duration::from_secs(5);
/// The time for which an engine may be slow, unless `node_unreachable_after` is longer.
const MAX_SILENCE: Duration = Duration::from_secs(60);

/// The time for which a node has waited for its engine in vain.
#[derive(Clone, Debug)]
pub struct EngineWatch {
    limit: Duration,
    silence: Duration,
    has_timed_out: bool,
}

impl EngineWatch {
    /// Creates a watch for a node with this `node_unreachable_after`.
    pub fn new(unreachable_after: Duration) -> Self {
        Self {
            limit: unreachable_after.max(MAX_SILENCE),
            silence: Duration::ZERO,
            has_timed_out: false,
        }
    }

    /// Returns the engine to report after a call that `took` some time, and returned `answer`.
    /// `reported` is the engine of the node's last report.
    pub fn observe(
        &mut self,
        answer: Option<Engine>,
        took: Duration,
        reported: Option<&Engine>,
    ) -> Option<Engine> {
        self.has_timed_out = answer.is_none() && took >= SLOW_CALL;
        if answer.is_some() {
            self.silence = Duration::ZERO;
            return answer;
        }

        self.silence += took;
        let is_slow = self.has_timed_out && self.silence < self.limit;
        reported.filter(|_| is_slow).cloned()
    }

    /// Returns the entry of the node's host problems while its engine times out.
    pub fn problem(&self) -> Option<(String, HostProblem)> {
        let text = HostProblem::new(
            "Docker is slow to respond, and its containers may still be serving",
            "check the load, the memory and the disk of the host before you restart Docker",
        );
        self.has_timed_out.then(|| (SLOW_ENGINE.to_owned(), text))
    }
}
