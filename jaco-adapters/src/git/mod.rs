//! Reads branches with the program `git`. Each fetch gets a new bare repository, so a damaged one
//! cannot stop later updates.

mod session;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use jaco_core::cluster::sources::{GitSource, SourceFailure};
use jaco_core::ports::FileError;
use jaco_core::ports::git::GitClient;
use jaco_core::sources::{CommitFiles, TreeEntry};
use tempfile::TempDir;
use tokio::sync::OnceCell;

use session::{GitSession, failure, git};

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
        let session = self.session(source, credential).await?;
        let branch = format!("refs/heads/{}", source.branch);
        session
            .run(&["init", "--quiet", "--bare", "--template="])
            .await?;
        session
            .run(&[
                "fetch",
                "--quiet",
                "--depth=1",
                "--no-tags",
                "--",
                &source.url,
                &branch,
            ])
            .await?;

        let id = session.run(&["rev-parse", "FETCH_HEAD"]).await?;
        let listing = session
            .run(&["ls-tree", "-r", "-l", "-z", "FETCH_HEAD"])
            .await?;
        Ok(Box::new(FetchedCommit {
            id: id.trim().to_owned(),
            entries: listing.split('\0').filter_map(tree_entry).collect(),
            repository: session.repository,
        }))
    }
}

/// Parses `<mode> <type> <object> <size>\t<path>`. A submodule has no size.
fn tree_entry(line: &str) -> Option<(String, TreeEntry)> {
    let (fields, path) = line.split_once('\t')?;
    let mut fields = fields.split_whitespace();
    let mode = u32::from_str_radix(fields.next()?, 8).ok()?;
    let size = fields.next_back()?.parse().unwrap_or_default();

    Some((path.to_owned(), TreeEntry::new(mode, size)))
}

struct FetchedCommit {
    id: String,
    entries: BTreeMap<String, TreeEntry>,
    repository: TempDir,
}

impl CommitFiles for FetchedCommit {
    fn id(&self) -> &str {
        &self.id
    }

    fn entries(&self) -> &BTreeMap<String, TreeEntry> {
        &self.entries
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
        let output = git(self.repository.path())
            .args(["cat-file", "blob", &format!("{}:{path}", self.id)])
            .output()
            .map_err(|error| FileError::Other(error.to_string()))?;

        if !output.status.success() {
            return Err(FileError::Other(format!(
                "git ended with {}",
                output.status
            )));
        }
        Ok(output.stdout)
    }
}
