//! Decides if the history of one register is linearizable. It sees only what clients saw.
//!
//! Every write has its own value. In any valid order, a write and the reads of its value therefore
//! form one block. A block must precede another if any of its calls ended before any call of the
//! other began. A history is linearizable unless a read has no write that began in time, or two
//! blocks must each precede the other.
//!
//! ```text
//! write 1  |---|
//! write 2         |---|           1 precedes 2
//! read 1                 |---|    2 precedes 1: a stale read
//! ```

use std::collections::BTreeMap;

/// The end of a write whose outcome is unknown: it may take effect at any later time, or never.
pub(super) const NEVER: u64 = u64::MAX;

/// A write or a read. Times are in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RegisterCall {
    pub(super) value: u64,
    pub(super) start: u64,
    pub(super) end: u64,
}

/// The calls on a register whose initial value is 0, without those that were rejected.
#[derive(Clone, Debug, Default)]
pub(super) struct RegisterHistory {
    pub(super) writes: Vec<RegisterCall>,
    pub(super) reads: Vec<RegisterCall>,
}

/// The proof that a history is not linearizable.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Anomaly {
    /// A read returned a value whose write was rejected, or had not begun.
    NotWritten(RegisterCall),
    /// Each of two values is older than the other: a stale read, or a lost or repeated write.
    Cycle(ValueBlock, ValueBlock),
}

/// A write together with the reads of its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ValueBlock {
    write: RegisterCall,
    first_end: u64,
    last_start: u64,
}

pub(super) fn check(history: &RegisterHistory) -> Result<(), Anomaly> {
    let mut blocks = blocks(history)?;
    blocks.sort_by_key(|block| block.first_end);

    // For each position, the block with the latest start up to there.
    let mut latest: Vec<ValueBlock> = Vec::new();

    for (position, &block) in blocks.iter().enumerate() {
        let preceding =
            blocks[..position].partition_point(|other| other.first_end < block.last_start);
        if let Some(&other) = latest[..preceding].last()
            && block.first_end < other.last_start
        {
            return Err(Anomaly::Cycle(other, block));
        }

        let later = latest
            .last()
            .filter(|other| other.last_start > block.last_start);
        latest.push(*later.unwrap_or(&block));
    }
    Ok(())
}

fn blocks(history: &RegisterHistory) -> Result<Vec<ValueBlock>, Anomaly> {
    let initial = RegisterCall::default();
    let mut blocks = BTreeMap::new();

    for &write in history.writes.iter().chain([&initial]) {
        let block = ValueBlock {
            write,
            first_end: write.end,
            last_start: write.start,
        };
        let earlier = blocks.insert(write.value, block);
        assert!(earlier.is_none(), "{} was written twice", write.value);
    }

    for read in &history.reads {
        let block = blocks
            .get_mut(&read.value)
            .filter(|block| block.write.start <= read.end)
            .ok_or(Anomaly::NotWritten(*read))?;

        block.first_end = block.first_end.min(read.end);
        block.last_start = block.last_start.max(read.start);
    }
    Ok(blocks.into_values().collect())
}

#[cfg(test)]
mod tests {
    use jaco_testkit::soak::Random;

    use super::*;

    /// Checks calls that are given as `[value, start, end]`.
    fn accepts(writes: &[[u64; 3]], reads: &[[u64; 3]]) -> bool {
        let call = |&[value, start, end]: &[u64; 3]| RegisterCall { value, start, end };
        let history = RegisterHistory {
            writes: writes.iter().map(call).collect(),
            reads: reads.iter().map(call).collect(),
        };
        check(&history).is_ok()
    }

    #[test]
    fn wrong_histories_are_rejected() {
        assert!(!accepts(&[[1, 1, 2]], &[[0, 3, 4]]), "lost write");
        assert!(
            !accepts(&[[1, 1, 2], [2, 3, 4]], &[[1, 5, 6]]),
            "stale read"
        );
        assert!(!accepts(&[], &[[1, 3, 4]]), "rejected write");
        assert!(!accepts(&[[1, 5, 6]], &[[1, 3, 4]]), "future write");
    }

    #[test]
    fn unknown_write_takes_effect_at_most_once() {
        let writes = [[1, 1, NEVER], [2, 4, 5]];

        assert!(accepts(&writes, &[[0, 2, 3], [2, 6, 7]]), "never");
        assert!(accepts(&writes, &[[1, 2, 3], [2, 6, 7]]), "early");
        assert!(accepts(&writes, &[[0, 2, 3], [1, 6, 7]]), "late");
        assert!(!accepts(&writes, &[[1, 2, 3], [1, 6, 7]]), "twice");
    }

    /// Tries every order of the calls, as the definition of linearizability does.
    fn has_order(current: u64, writes: &[[u64; 3]], reads: &[[u64; 3]]) -> bool {
        let Some(first_end) = writes.iter().chain(reads).map(|[.., end]| *end).min() else {
            return true;
        };
        let without = |calls: &[[u64; 3]], at: usize| [&calls[..at], &calls[at + 1..]].concat();

        let after_write = writes.iter().enumerate().any(|(at, &[value, start, _])| {
            start <= first_end && has_order(value, &without(writes, at), reads)
        });
        let after_read = reads.iter().enumerate().any(|(at, &[value, start, _])| {
            start <= first_end && value == current && has_order(value, writes, &without(reads, at))
        });
        after_write || after_read
    }

    #[test]
    fn verdicts_match_a_search_of_all_orders() {
        let mut random = Random(1);
        let mut accepted = 0;

        for _ in 0..20_000 {
            let values = [(); 3].map(|()| random.below(5) as u64);
            let mut call = |value| {
                let start = 1 + random.below(12) as u64;
                [value, start, start + random.below(8) as u64]
            };
            let reads = values.map(&mut call);
            let mut writes = [1, 2, 3, 4].map(&mut call);
            writes[0][2] = NEVER;

            let verdict = accepts(&writes, &reads);
            assert_eq!(
                verdict,
                has_order(0, &writes, &reads),
                "{writes:?} {reads:?}"
            );
            accepted += usize::from(verdict);
        }

        assert!((2_000..18_000).contains(&accepted), "{accepted}");
    }
}
