//! Runs long computations outside the threads that carry consensus, a few at a time.

use async_trait::async_trait;
use jaco_core::error::Error;
use jaco_core::node::backlog::MAX_THREADS;
use jaco_core::use_cases::Offload;
use tokio::sync::Semaphore;

/// The turns for parsing manifests, plans and dry runs, shared by all listeners of the process.
pub static MANIFEST_TURNS: Turns = Turns::new(MAX_THREADS);
/// The turns for `cluster status`, which must not wait for manifests.
pub(super) static STATUS_TURNS: Turns = Turns::new(2);

/// A limit on concurrent computations.
pub struct Turns(Semaphore);

impl Turns {
    const fn new(count: usize) -> Self {
        Self(Semaphore::const_new(count))
    }

    /// Waits for a turn, then runs `work` on a blocking thread.
    ///
    /// # Errors
    /// The error of `work`; `internal` if it panics.
    pub async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let turn = self.0.acquire().await.map_err(Error::internal)?;
        // The thread owns the turn, because it continues when the call is cancelled.
        let done = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work()
        });
        done.await.map_err(Error::internal)?
    }
}

/// An executor that takes its turns from [`MANIFEST_TURNS`].
pub(super) struct ManifestExecutor;

#[async_trait]
impl Offload for ManifestExecutor {
    async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        MANIFEST_TURNS.run(work).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn cancelled_call_keeps_its_turn_until_the_work_ends() {
        static TURNS: Turns = Turns::new(1);
        let (started, has_started) = oneshot::channel();
        let (finish, may_finish) = oneshot::channel::<()>();
        let call = tokio::spawn(TURNS.run(move || {
            started.send(()).unwrap();
            Ok(may_finish.blocking_recv())
        }));
        has_started.await.unwrap();
        call.abort();
        assert!(call.await.unwrap_err().is_cancelled());
        assert_eq!(TURNS.0.available_permits(), 0);
        drop(finish);
        assert_eq!(TURNS.run(|| Ok(7)).await, Ok(7));
    }
}
