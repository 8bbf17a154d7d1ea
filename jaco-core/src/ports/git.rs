//! The git servers that sources follow.

use std::sync::Arc;

use async_trait::async_trait;

use super::container_runtime::Archive;
use crate::cluster::sources::{GitSource, SourceFailure};
use crate::deployments::sources::{CommitContext, CommitFiles};

/// Reads branches, with a deadline. `credential` is the source's key or password.
#[async_trait]
pub trait GitClient: Send + Sync + 'static {
    /// Returns the ID of the newest commit of the branch.
    async fn head(
        &self,
        source: &GitSource,
        credential: Option<&[u8]>,
    ) -> Result<String, SourceFailure>;

    /// Downloads the newest commit of the branch. Dropping the result removes the download.
    async fn fetch(
        &self,
        source: &GitSource,
        credential: Option<&[u8]>,
    ) -> Result<Box<dyn CommitFiles>, SourceFailure>;

    /// Downloads the commits between `known` and the head, along first parents and newest first.
    /// Returns none unless `known` is a recent ancestor of the head.
    async fn fetch_between(
        &self,
        source: &GitSource,
        credential: Option<&[u8]>,
        known: &str,
    ) -> Result<Vec<Box<dyn CommitFiles>>, SourceFailure>;

    /// Streams [`CommitFiles::write_context`], or returns `None` if this client cannot.
    fn pack(
        &self,
        commit: Arc<dyn CommitFiles>,
        context: CommitContext,
    ) -> Option<Box<dyn Archive>>;
}
