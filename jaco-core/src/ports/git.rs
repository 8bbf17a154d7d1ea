//! The git servers that sources follow.

use async_trait::async_trait;

use crate::cluster::sources::{GitSource, SourceFailure};
use crate::sources::CommitFiles;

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
}
