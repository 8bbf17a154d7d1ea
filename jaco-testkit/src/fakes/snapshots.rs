//! The repositories of the fake worker. As in restic's format, a repository has a `config`, and its
//! other files are named after their hashes. Each snapshot is one file.

use std::collections::BTreeMap;

use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::hash::sha256_hex;
use jaco_core::ports::volume_copies::{FileCall, FileListing, RepositoryFiles};
use jaco_core::ports::volume_worker::{JobFailure, JobFailureKind, JobRequest};
use serde::{Deserialize, Serialize};

/// The contents of a snapshot's file.
#[derive(Default, Serialize, Deserialize)]
pub struct FakeSnapshot {
    pub data: Vec<u8>,
    pub(super) description: VolumeSnapshot,
    pub(super) deployment: String,
}

impl FakeSnapshot {
    /// Parses the file of the snapshot `id`. Returns `None` if it is damaged.
    pub fn parse(id: &str, file: &[u8]) -> Option<Self> {
        let mut snapshot: Self = serde_json::from_slice(file).ok()?;
        id.clone_into(&mut snapshot.description.id);
        (sha256_hex(file) == id).then_some(snapshot)
    }
}

/// The repository that a job refers to.
pub(super) struct SnapshotFolder<'a> {
    pub(super) request: &'a JobRequest,
    pub(super) files: &'a dyn RepositoryFiles,
}

impl SnapshotFolder<'_> {
    /// Returns true if the repository exists. Fails if it has another password.
    pub(super) async fn exists(&self) -> Result<bool, JobFailure> {
        if self.names("config").await?.is_empty() {
            return Ok(false);
        }

        let config = self
            .call(FileCall::Read(self.path("config"), None), Vec::new())
            .await?;
        if config != self.request.password.as_bytes() {
            return Err(JobFailure::new(
                JobFailureKind::WrongPassword,
                "wrong password",
            ));
        }
        Ok(true)
    }

    pub(super) async fn require(&self) -> Result<(), JobFailure> {
        let missing = || JobFailure::new(JobFailureKind::NoRepository, "no repository");
        self.exists().await?.ok_or_else(missing)
    }

    pub(super) async fn create(&self) -> Result<(), JobFailure> {
        let config = self.request.password.clone().into_bytes();
        self.call(FileCall::Write(self.path("config")), config)
            .await
            .map(drop)
    }

    pub(super) async fn publish(
        &self,
        snapshot: FakeSnapshot,
    ) -> Result<VolumeSnapshot, JobFailure> {
        let file = serde_json::to_vec(&snapshot).expect("a snapshot is plain data");
        let id = sha256_hex(&file);
        self.call(FileCall::Write(self.snapshot_path(&id)), file)
            .await?;
        Ok(VolumeSnapshot {
            id,
            ..snapshot.description
        })
    }

    pub(super) async fn load(&self, id: &str) -> Result<FakeSnapshot, JobFailure> {
        self.require().await?;
        let damaged = || JobFailure::new(JobFailureKind::Damaged, "the snapshot is damaged");
        if !self.names("snapshots").await?.iter().any(|name| name == id) {
            return Err(damaged());
        }
        self.read(id).await?.ok_or_else(damaged)
    }

    /// Returns the snapshots by ID, with `None` for the damaged ones.
    pub(super) async fn all(&self) -> Result<BTreeMap<String, Option<FakeSnapshot>>, JobFailure> {
        let mut all = BTreeMap::new();
        for id in self.names("snapshots").await? {
            let snapshot = self.read(&id).await?;
            all.insert(id, snapshot);
        }
        Ok(all)
    }

    pub(super) async fn forget(&self, ids: &[String]) -> Result<(), JobFailure> {
        self.require().await?;
        for id in ids {
            self.call(FileCall::Remove(self.snapshot_path(id)), Vec::new())
                .await?;
        }
        Ok(())
    }

    async fn read(&self, id: &str) -> Result<Option<FakeSnapshot>, JobFailure> {
        let file = self
            .call(FileCall::Read(self.snapshot_path(id), None), Vec::new())
            .await?;
        Ok(FakeSnapshot::parse(id, &file))
    }

    async fn names(&self, folder: &str) -> Result<Vec<String>, JobFailure> {
        let json = self
            .call(FileCall::List(self.path(folder)), Vec::new())
            .await?;
        let listing: FileListing = serde_json::from_slice(&json).expect("the port returns JSON");
        Ok(listing.into_iter().map(|(name, _)| name).collect())
    }

    pub(super) async fn call(&self, call: FileCall, data: Vec<u8>) -> Result<Vec<u8>, JobFailure> {
        let answer = self.files.call(&call, data).await;
        answer.map_err(|error| JobFailure::other(error.to_string()))
    }

    fn snapshot_path(&self, id: &str) -> String {
        self.path(&format!("snapshots/{id}"))
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{}/{name}", self.request.deployment, self.request.volume)
    }
}
