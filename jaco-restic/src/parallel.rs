//! Spreads work over threads, with one item per thread in memory.

use std::sync::LazyLock;

use parking_lot::Mutex;

use crate::failure::JobResult;

const MAX_CORES: usize = 8;

/// One more than there are cores, since one thread is usually waiting for the daemon or the disk.
static THREADS: LazyLock<usize> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    cores.min(MAX_CORES) + 1
});

/// Applies `work` to each item, and returns the results in order. Stops at the first failure.
pub(crate) fn map<T, R: Send>(
    items: impl Iterator<Item = T> + Send,
    work: impl Fn(T) -> JobResult<R> + Sync,
) -> JobResult<Vec<R>> {
    let threads = items.size_hint().1.unwrap_or(usize::MAX).min(*THREADS);
    let queue = Mutex::new(Some(items.enumerate().fuse()));
    let results = Mutex::new(Ok(Vec::new()));

    let take = || queue.lock().as_mut()?.next();
    let run = || {
        while let Some((position, item)) = take() {
            let result = work(item);
            if result.is_err() {
                *queue.lock() = None;
            }

            let mut results = results.lock();
            match (&mut *results, result) {
                (Ok(results), Ok(result)) => results.push((position, result)),
                (Ok(_), Err(failure)) => *results = Err(failure),
                (Err(_), _) => {}
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads {
            scope.spawn(run);
        }
        run();
    });

    let mut results = results.into_inner()?;
    results.sort_unstable_by_key(|(position, _)| *position);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

/// Applies `work` to each item. Stops at the first failure.
pub(crate) fn for_each<T>(
    items: impl Iterator<Item = T> + Send,
    work: impl Fn(T) -> JobResult<()> + Sync,
) -> JobResult<()> {
    map(items, work).map(drop)
}
