//! Reads branches with the program `git`. Each fetch gets a new bare repository, so a damaged one
//! cannot stop later updates.

mod commit;
mod session;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use jaco_client::packing::produce;
use jaco_core::cluster::sources::{GitSource, SourceFailure};
use jaco_core::deployments::sources::{CommitContext, CommitFiles};
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::git::GitClient;
use tokio::sync::OnceCell;

use commit::FetchedCommit;
use session::{GitSession, failure};

/// The number of commits in which [`GitClient::fetch_between`] looks for the known one.
const HISTORY_DEPTH: usize = 12;

/// The `git` of this host.
pub struct GitProgram {
    downloads: PathBuf,
    /// The directory for SSH keys, which is in memory.
    keys: PathBuf,
    /// Set once the files of an earlier process have been removed.
    prepared: OnceCell<()>,
}

impl GitProgram {
    /// Creates the client. It touches neither directory until it is used.
    pub fn new(data_dir: &Path, runtime_dir: &Path) -> Self {
        Self {
            downloads: data_dir.join("git"),
            keys: runtime_dir.join("git"),
            prepared: OnceCell::new(),
        }
    }

    async fn session(
        &self,
        source: &GitSource,
        credential: Option<&[u8]>,
    ) -> Result<GitSession, SourceFailure> {
        let prepare = async || {
            for directory in [&self.downloads, &self.keys] {
                let _ = tokio::fs::remove_dir_all(directory).await;
                tokio::fs::DirBuilder::new()
                    .recursive(true)
                    .mode(0o700)
                    .create(directory)
                    .await?;
            }
            std::io::Result::Ok(())
        };
        self.prepared
            .get_or_try_init(prepare)
            .await
            .map_err(failure)?;

        GitSession::new(&self.downloads, &self.keys, source, credential).map_err(failure)
    }

    /// Downloads the last `depth` commits of the branch as `FETCH_HEAD`.
    async fn download(
        &self,
        source: &GitSource,
        credential: Option<&[u8]>,
        depth: usize,
    ) -> Result<GitSession, SourceFailure> {
        let session = self.session(source, credential).await?;
        let branch = format!("refs/heads/{}", source.branch);
        let depth = format!("--depth={depth}");

        session
            .run(&["init", "--quiet", "--bare", "--template="])
            .await?;
        session
            .run(&[
                "fetch",
                "--quiet",
                &depth,
                "--no-tags",
                "--",
                &source.url,
                &branch,
            ])
            .await?;
        Ok(session)
    }
}

#[async_trait]
impl GitClient for GitProgram {
    async fn head(
        &self,
        source: &GitSource,
        credential: Option<&[u8]>,
    ) -> Result<String, SourceFailure> {
        let session = self.session(source, credential).await?;
        let branch = format!("refs/heads/{}", source.branch);
        let listing = session
            .run(&["ls-remote", "--heads", "--", &source.url, &branch])
            .await?;

        listing
            .lines()
            .filter_map(|line| line.split_once('\t'))
            .find_map(|(commit, name)| (name == branch).then(|| commit.to_owned()))
            .ok_or_else(|| failure(format!("the repository has no branch {:?}", source.branch)))
    }

    async fn fetch(
        &self,
        source: &GitSource,
        credential: Option<&[u8]>,
    ) -> Result<Box<dyn CommitFiles>, SourceFailure> {
        let session = self.download(source, credential, 1).await?;

        Ok(Box::new(FetchedCommit::list(&session, "FETCH_HEAD").await?))
    }

    async fn fetch_between(
        &self,
        source: &GitSource,
        credential: Option<&[u8]>,
        known: &str,
    ) -> Result<Vec<Box<dyn CommitFiles>>, SourceFailure> {
        let session = self.download(source, credential, HISTORY_DEPTH).await?;
        let history = session
            .run(&["rev-list", "--first-parent", "FETCH_HEAD"])
            .await?;
        let newer = history.lines().position(|id| id == known).unwrap_or(0);

        let mut commits: Vec<Box<dyn CommitFiles>> = Vec::new();
        for id in history.lines().take(newer).skip(1) {
            commits.push(Box::new(FetchedCommit::list(&session, id).await?));
        }
        Ok(commits)
    }

    fn pack(
        &self,
        commit: Arc<dyn CommitFiles>,
        context: CommitContext,
    ) -> Option<Box<dyn Archive>> {
        Some(produce(move |output| {
            commit.write_context(&context, output)
        }))
    }
}
