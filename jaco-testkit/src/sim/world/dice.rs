//! The only source of randomness in a run.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::ports::Ids;
use parking_lot::Mutex;

use crate::fakes::FakeIds;
use crate::soak::Random;

/// A seeded generator. Clones share their sequence.
#[derive(Clone)]
pub(crate) struct Dice(Arc<Mutex<Random>>);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        let mut mixed = [0; 8];
        FakeIds::seeded(seed).fill(&mut mixed);
        Self(Arc::new(Mutex::new(Random(u64::from_le_bytes(mixed) | 1))))
    }

    pub(crate) fn below(&self, limit: usize) -> usize {
        self.0.lock().below(limit)
    }

    pub(crate) fn one_in(&self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(crate) fn pick<'a, T>(&self, choices: &'a [T]) -> &'a T {
        &choices[self.below(choices.len())]
    }

    pub(crate) fn millis(&self, range: Range<usize>) -> Duration {
        Duration::from_millis((range.start + self.below(range.len())) as u64)
    }
}
