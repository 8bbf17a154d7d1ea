//! The way in which a use case leaves its thread.

use async_trait::async_trait;

use crate::error::Error;

/// An executor for long computations, which would otherwise delay consensus.
#[async_trait]
pub trait Offload: Sync {
    /// Runs `work` and returns its result.
    async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error>;
}

/// An executor that stays on the caller's thread.
pub struct SameThread;

#[async_trait]
impl Offload for SameThread {
    async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        work()
    }
}
