//! Reads and writes those files of the store that need no worker: its settings, the verdicts of
//! tests, and the names of repositories and snapshots.

use jaco_core::cluster::backup::destination::Destination;
use jaco_core::id::DeploymentName;
use jaco_core::ports::volume_copies::{FileCall, FileListing, RepositoryFiles};
use jaco_core::shell::Suggestion;
use jaco_core::volumes::store::{SETTINGS_FILE, StoreSettings, TestResult};
use jaco_core::volumes::{OwnedVolume, backups};

use super::copy_error::CopyError;
use crate::member::LocalMember;

/// Maximum number of recorded repositories that are looked for in a store without settings.
const MAX_WITNESSES: usize = 20;

/// The files of a store.
#[derive(Clone, Copy)]
pub(crate) struct StoreFiles<'a>(pub(crate) &'a dyn RepositoryFiles);

impl StoreFiles<'_> {
    /// Returns the settings, or `None` if there are none, as in a store that version 0.1 has set.
    pub(crate) async fn settings(self) -> Result<Option<StoreSettings>, CopyError> {
        if self
            .list(FileCall::List(SETTINGS_FILE.to_owned()))
            .await?
            .is_empty()
        {
            return Ok(None);
        }

        let read = FileCall::Read(SETTINGS_FILE.to_owned(), None);
        let json = self.0.call(&read, Vec::new()).await?;
        Ok(Some(serde_json::from_slice(&json)?))
    }

    pub(crate) async fn set_settings(self, settings: &StoreSettings) -> Result<(), CopyError> {
        let write = FileCall::Write(SETTINGS_FILE.to_owned());
        self.0.call(&write, serde_json::to_vec(settings)?).await?;
        Ok(())
    }

    /// Fails if the store is a directory that has neither its settings nor one of the cluster's
    /// repositories. Backups would then go to the disk below its mount point.
    pub(crate) async fn require_mounted(self, member: &LocalMember) -> Result<(), CopyError> {
        let state = member.state();
        let destination = &state.volume_copies.require_store()?.destination;
        if matches!(destination, Destination::Bucket(_)) || self.settings().await?.is_some() {
            return Ok(());
        }

        let recorded = backups::recorded(&state);
        for id in recorded.iter().take(MAX_WITNESSES) {
            if self.has_repository(id).await? {
                return Ok(());
            }
        }

        let mut replace = Suggestion::new("jaco backup store").arg(destination);
        if !recorded.is_empty() {
            replace = replace.literal("--new");
        }
        Err(CopyError::Failed(format!(
            "{} does not see the store in {destination}; mount it there. If it is gone for good, \
             run {replace}",
            member.name
        )))
    }

    pub(crate) async fn has_repository(
        self,
        (deployment, volume): &OwnedVolume,
    ) -> Result<bool, CopyError> {
        let config = FileCall::List(format!("{deployment}/{volume}/config"));
        Ok(!self.list(config).await?.is_empty())
    }

    pub(crate) async fn has_snapshots(
        self,
        (deployment, volume): &OwnedVolume,
    ) -> Result<bool, CopyError> {
        let snapshots = FileCall::List(format!("{deployment}/{volume}/snapshots"));
        Ok(!self.list(snapshots).await?.is_empty())
    }

    /// Returns up to `limit` repositories of any deployment, starting with `preferred`.
    pub(super) async fn repositories(
        self,
        preferred: &[OwnedVolume],
        limit: usize,
    ) -> Result<Vec<OwnedVolume>, CopyError> {
        let mut candidates = preferred.to_vec();
        for deployment in self.folders("").await? {
            let volumes = self.folders(&deployment).await?.into_iter();
            candidates.extend(volumes.map(|volume| (DeploymentName::new(&deployment), volume)));
        }

        let mut found = Vec::new();
        for id in candidates {
            if found.len() < limit && self.has_repository(&id).await? {
                found.push(id);
            }
        }
        Ok(found)
    }

    /// Returns the folders in a folder. Others than JACO's, such as `lost+found`, are left out.
    pub(crate) async fn folders(self, path: &str) -> Result<Vec<String>, CopyError> {
        let listing = self.list(FileCall::Folders(path.to_owned())).await?;
        let names = listing.into_iter().map(|(name, _)| name);
        Ok(names
            .filter(|name| FileCall::List(name.clone()).path().is_some())
            .collect())
    }

    /// Returns the names of the files in a folder.
    pub(super) async fn names(self, path: &str) -> Result<Vec<String>, CopyError> {
        let listing = self.list(FileCall::List(path.to_owned())).await?;

        // A bucket lists complete keys.
        let names = listing.iter().filter_map(|(key, _)| key.rsplit('/').next());
        Ok(names.map(str::to_owned).collect())
    }

    /// Lists the verdicts of the tests of a volume's snapshots.
    pub(super) async fn tests(
        self,
        (deployment, volume): &OwnedVolume,
    ) -> Result<FileListing, CopyError> {
        self.list(FileCall::List(TestResult::folder(deployment, volume)))
            .await
    }

    pub(crate) async fn has_failed(
        self,
        id: &OwnedVolume,
        snapshot: &str,
    ) -> Result<bool, CopyError> {
        let name = TestResult::Failed.file_name(snapshot);
        let tests = self.tests(id).await?;
        Ok(tests.iter().any(|(path, _)| path.ends_with(&name)))
    }

    /// Records the verdict for a snapshot, or with `None` removes it.
    pub(crate) async fn set_verdict(
        self,
        (deployment, volume): &OwnedVolume,
        snapshot: &str,
        verdict: Option<TestResult>,
    ) -> Result<(), CopyError> {
        let folder = TestResult::folder(deployment, volume);
        let path = |result: TestResult| format!("{folder}/{}", result.file_name(snapshot));

        if let Some(verdict) = verdict {
            self.0
                .call(&FileCall::Write(path(verdict)), Vec::new())
                .await?;
        }

        for other in TestResult::ALL
            .into_iter()
            .filter(|other| Some(*other) != verdict)
        {
            self.0
                .call(&FileCall::Remove(path(other)), Vec::new())
                .await?;
        }
        Ok(())
    }

    pub(super) async fn list(self, call: FileCall) -> Result<FileListing, CopyError> {
        let json = self.0.call(&call, Vec::new()).await?;
        Ok(serde_json::from_slice(&json)?)
    }
}
