//! The files that JACO keeps in the store in addition to the repositories, and the rules for
//! setting a store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::cluster::backup::destination::Destination;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::error::{Error, ErrorCode};
use crate::id::DeploymentName;
use crate::secret::Secret;

/// The names that a listing returns, with the sizes of files.
pub type FileListing = Vec<(String, u64)>;

/// The file at the top of the store that holds its [`StoreSettings`]. A node that does not see it
/// is looking at an empty mount point.
pub const SETTINGS_FILE: &str = "jaco-store.json";

/// The settings of a store, which only an administrator can change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreSettings {
    /// The age below which no backup is removed, whatever `keep` a deployment sets.
    pub min_age_seconds: u64,
}

impl StoreSettings {
    /// The settings of a store that has none yet.
    pub const INITIAL: Self = Self {
        min_age_seconds: 7 * 24 * 60 * 60,
    };
}

/// An administrator's request to set the store.
#[derive(Clone)]
pub struct StoreRequest {
    pub destination: Destination,
    pub secret_key: Secret,
    /// The password of the backups that the store has already.
    pub password: Option<Secret>,
    /// If true, the store must be empty, and gets a new password.
    pub is_new: bool,
    /// If true, nothing is written to the store.
    pub is_read_only: bool,
    /// The new minimum age of backups, or `None` to keep it.
    pub min_age: Option<Duration>,
}

/// The contents of a store that is about to be set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreContents {
    Empty,
    /// It has a repository that the password opens.
    Readable,
    /// It has repositories, and the password opens none.
    Locked,
}

impl StoreRequest {
    /// Creates a request that keeps the password and the settings.
    pub fn new(destination: Destination, secret_key: Secret) -> Self {
        Self {
            destination,
            secret_key,
            password: None,
            is_new: false,
            is_read_only: false,
            min_age: None,
        }
    }

    /// Returns true if it names the place of the cluster's store.
    pub fn is_current(&self, state: &ClusterState) -> bool {
        let current = state.volume_copies.store.as_ref();

        current.is_some_and(|store| store.destination.to_string() == self.destination.to_string())
    }

    /// Checks the request against the store. `expects_backups` is true if the cluster has recorded
    /// backups at this destination.
    ///
    /// # Errors
    ///
    /// `validation_failed` if the cluster would lose access to backups, or mix two passwords.
    pub fn check(&self, contents: StoreContents, expects_backups: bool) -> Result<(), Error> {
        let place = &self.destination;
        let (field, message) = match contents {
            StoreContents::Empty if self.is_read_only => {
                ("destination", format!("{place} has no backups to read"))
            }
            StoreContents::Empty if expects_backups && !self.is_new => (
                "destination",
                format!(
                    "{place} does not have this cluster's backups; mount it, or pass --new if they \
                     are gone for good"
                ),
            ),
            StoreContents::Readable | StoreContents::Locked if self.is_new => (
                "destination",
                format!("{place} has backups; a new password needs an empty destination"),
            ),
            StoreContents::Locked if self.password.is_some() => (
                "password",
                format!("this password does not open the backups in {place}"),
            ),
            StoreContents::Locked => (
                "password",
                format!("{place} has backups; pass their password with --password-file"),
            ),
            StoreContents::Empty | StoreContents::Readable => return Ok(()),
        };
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    }
}

/// The verdict of a test restore. It is kept in the store, so that a new cluster has it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TestResult {
    Passed,
    /// The snapshot is damaged, or the `check` command has rejected it.
    Failed,
}

impl TestResult {
    /// All verdicts. If a crash leaves both for one snapshot, the later one in this list counts.
    pub const ALL: [Self; 2] = [Self::Passed, Self::Failed];

    /// Returns the folder with the verdicts for a volume, inside its repository.
    pub fn folder(deployment: &DeploymentName, volume: &str) -> String {
        format!("{deployment}/{volume}/tests")
    }

    /// Returns the name of the empty file that records this verdict for a snapshot.
    pub fn file_name(self, snapshot: &str) -> String {
        match self {
            Self::Passed => format!("{snapshot}.passed"),
            Self::Failed => format!("{snapshot}.failed"),
        }
    }
}

/// The output of `jaco backup list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotHistory {
    /// The snapshots by the Docker name of their volume, oldest first.
    pub volumes: BTreeMap<String, Vec<VolumeSnapshot>>,
    /// The verdicts of the snapshots that were tested, by ID.
    #[serde(default)]
    pub tests: BTreeMap<String, TestResult>,
    /// The IDs of the snapshots that another cluster has taken, such as a restored one.
    #[serde(default)]
    pub foreign: BTreeSet<String>,
    /// For one request, the data that a backup and its write-ahead log give, by volume.
    #[serde(skip)]
    pub recovered: BTreeMap<String, VolumeSnapshot>,
}

impl SnapshotHistory {
    /// Adds the snapshots of a volume, given the listing of its [`TestResult::folder`].
    pub fn add(&mut self, volume: String, snapshots: Vec<VolumeSnapshot>, tests: &FileListing) {
        for snapshot in &snapshots {
            for result in TestResult::ALL {
                let name = result.file_name(&snapshot.id);
                if tests.iter().any(|(path, _)| path.ends_with(&name)) {
                    self.tests.insert(snapshot.id.clone(), result);
                }
            }
        }
        self.volumes.insert(volume, snapshots);
    }

    /// Marks the snapshots that are not part of this cluster's history.
    pub fn mark_foreign(&mut self, state: &ClusterState) {
        let is_own = state.own_history();
        let others = self
            .volumes
            .values()
            .flatten()
            .filter(|snapshot| !is_own(snapshot));

        self.foreign = others.map(|snapshot| snapshot.id.clone()).collect();
    }

    pub(super) fn has_failed(&self, snapshot: &VolumeSnapshot) -> bool {
        self.tests.get(&snapshot.id) == Some(&TestResult::Failed)
    }

    pub(super) fn without_failed(&self) -> Self {
        let mut list = self.clone();
        for snapshots in list.volumes.values_mut() {
            snapshots.retain(|snapshot| !self.has_failed(snapshot));
        }
        list
    }
}
