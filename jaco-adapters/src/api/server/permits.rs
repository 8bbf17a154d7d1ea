//! Runs long computations off the threads that run consensus, with limited concurrency.

use async_trait::async_trait;
use jaco_core::error::Error;
use jaco_core::node::health::backlog::MAX_THREADS;
use jaco_core::use_cases::Offload;
use tokio::sync::Semaphore;

/// Permits for parsing manifests, plans and dry runs, shared by all listeners of the process.
pub static MANIFEST_PERMITS: ComputePermits = ComputePermits::new(MAX_THREADS);
/// Permits for `cluster status`, which must not queue behind manifests.
pub(super) static STATUS_PERMITS: ComputePermits = ComputePermits::new(2);
/// Permits for `get deployment` and `history --diff`. Each holds the files of a deployment in
/// memory and one place in the queue of [`MANIFEST_PERMITS`], so readers cannot starve an apply.
pub(super) static READER_PERMITS: Semaphore = Semaphore::const_new(2 * MAX_THREADS);

/// A limit on concurrent computations.
pub struct ComputePermits(Semaphore);

impl ComputePermits {
    const fn new(count: usize) -> Self {
        Self(Semaphore::const_new(count))
    }

    /// Waits for a permit, then runs `work` on a blocking thread.
    ///
    /// # Errors
    ///
    /// Returns the error of `work`, or `internal` if it panics.
    pub async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let permit = self.0.acquire().await.map_err(Error::internal)?;
        // Move the permit to the thread, which keeps running if the call is cancelled.
        let done = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        done.await.map_err(Error::internal)?
    }
}

/// An executor that is limited by [`MANIFEST_PERMITS`].
pub(super) struct ManifestExecutor;

#[async_trait]
impl Offload for ManifestExecutor {
    async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        MANIFEST_PERMITS.run(work).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn cancelled_call_keeps_permit_until_work_ends() {
        static PERMITS: ComputePermits = ComputePermits::new(1);
        let (started, has_started) = oneshot::channel();
        let (finish, may_finish) = oneshot::channel::<()>();
        let call = tokio::spawn(PERMITS.run(move || {
            started.send(()).unwrap();
            Ok(may_finish.blocking_recv())
        }));
        has_started.await.unwrap();
        call.abort();
        assert!(call.await.unwrap_err().is_cancelled());
        assert_eq!(PERMITS.0.available_permits(), 0);
        drop(finish);
        assert_eq!(PERMITS.run(|| Ok(7)).await, Ok(7));
    }
}
