//! The start of the current term, from which a leader counts the silence of its followers.

use std::time::{Duration, Instant};

use jaco_core::cluster::queries::failure_detection::LEADER_LEASE;
use jaco_core::id::MemberId;

/// The newest term that this member has observed.
#[derive(Clone, Copy)]
pub(super) struct ObservedTerm {
    number: u64,
    began_at: Instant,
    leader: Option<MemberId>,
    /// The last leader of an earlier term, and its silence when that term ended.
    predecessor: Option<(MemberId, Duration)>,
}

impl ObservedTerm {
    pub(super) fn new() -> Self {
        Self {
            number: 0,
            began_at: Instant::now(),
            leader: None,
            predecessor: None,
        }
    }

    /// Records the current term and its leader. `silence` is the time since a leader was heard.
    pub(super) fn observe(&mut self, number: u64, leader: Option<MemberId>, silence: Duration) {
        if number != self.number {
            // After a long partition, the former leader needs time to answer, as the others do.
            let former = self.leader.map(|id| (id, silence.min(LEADER_LEASE)));
            *self = Self {
                number,
                predecessor: former.or(self.predecessor),
                ..Self::new()
            };
        }
        self.leader = leader.or(self.leader);
    }

    /// Returns the silence of a follower that has not answered in this term.
    pub(super) fn silence_without_answer(&self, follower: MemberId) -> Duration {
        let earlier = self.predecessor.filter(|(id, _)| *id == follower);

        self.began_at.elapsed() + earlier.map_or(Duration::ZERO, |(_, silence)| silence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_leader_has_been_silent_for_at_most_one_more_lease() {
        let mut term = ObservedTerm::new();
        term.observe(1, Some(1), Duration::ZERO);
        term.observe(2, None, Duration::from_secs(3_600));
        term.observe(3, Some(2), Duration::ZERO);

        assert_eq!(term.predecessor, Some((1, LEADER_LEASE)));
        assert!(term.silence_without_answer(1) >= LEADER_LEASE);
    }
}
