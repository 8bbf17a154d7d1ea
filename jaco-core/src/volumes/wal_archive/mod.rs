//! Archives the write-ahead log of PostgreSQL, so that a restore can stop at any time. See
//! `docs/adr/0058-wal-archive.md`.
//!
//! The node of a database copies each few seconds of its log to the store, as the *pieces* of a
//! *stream*. An ordinary backup names the stream that was current, which makes it a *base*. *Notes*
//! next to the pieces record the release and the migrations of their time.
//!
//! # Invariant
//!
//! A stream is one history without a gap. It is continued only if the database still has the bytes
//! of its last piece, and no restore or promotion has replaced the data. Otherwise a new stream
//! begins in a new folder and gets a base, so no piece is ever overwritten.
//!
//! # Example
//!
//! Stream A has a base from 03:30. Rows are deleted at 14:32, and an operator restores the time
//! 14:31. `recovery` selects that base, `pieces` the log from 03:30 to 14:31, and `commits` its
//! exact end. The database then continues in stream B, whose base follows at once. A still recovers
//! any time up to the restore.

pub mod commits;
pub mod pieces;
pub mod recovery;
pub(crate) mod shortfall;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::OwnedVolume;
use super::snapshots::revision_of_data;
use crate::cluster::ClusterState;
use crate::cluster::deployment::{Deployment, Replica, ReplicaState};
use crate::cluster::migrations::MigrationMarks;
use crate::cluster::queries::images::ClusterImage;
use crate::cluster::volume_copies::{CopyRecord, VolumeSnapshot};
use crate::cluster::wal_archive::WalReplay;
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::manifest::spec::{MountSource, ServiceSpec};
use crate::manifest::storage::is_inside;
use crate::time::Timestamp;

/// The interval at which new commits go to the store.
pub const ARCHIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The delay from which an archive is reported as stalled.
pub const STALL_AFTER: Duration = Duration::from_secs(60);
/// Minimum time between two extra backups, for a database that keeps outrunning its store.
const EXTRA_BACKUP_SPACING: Duration = Duration::from_secs(60);
/// Maximum size of the log that a database keeps for a store that is down or slow.
const MAX_BACKLOG_BYTES: u64 = 8 << 30;

/// The archiving of one running server's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalTask {
    pub volume: OwnedVolume,
    pub replica: ReplicaId,
    pub server: WalServer,
    /// The path at which the server mounts the volume.
    target: String,
    subpath: Option<String>,
}

/// The container that can replay a server's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalServer {
    pub service: ServiceName,
    pub image: ClusterImage,
    pub user: Option<String>,
}

/// The facts about a deployment that hold from one time of a stream until its next note.
#[derive(Clone, Serialize, Deserialize)]
pub struct WalNote {
    pub server: WalServer,
    /// The path of the data from the root of the volume.
    pub folder: String,
    /// The server's configuration files, which are not in its log, as a `.tar.gz` in base64.
    pub settings: String,
    pub migrations: MigrationMarks,
    /// The same description as in a backup.
    pub deployment: String,
}

/// The values whose change needs a new note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalContext {
    pub migrations: MigrationMarks,
    revision: u64,
    variables: Option<String>,
}

/// Returns the servers on a node whose logs are archived.
pub fn due(state: &ClusterState, node: &NodeName) -> Vec<WalTask> {
    let deployments = state.deployments.values();
    let tasks = deployments.flat_map(|deployment| {
        let replicas = deployment.replicas.values();
        replicas.filter_map(|replica| WalTask::of(state, deployment, replica, node))
    });

    tasks.collect()
}

impl WalTask {
    fn of(
        state: &ClusterState,
        deployment: &Deployment,
        replica: &Replica,
        node: &NodeName,
    ) -> Option<Self> {
        use ReplicaState::{Degraded, Running, Starting};

        // A replica that drains still takes commits.
        let runs = matches!(replica.observed.state, Starting | Running | Degraded);
        if replica.node != *node || !runs {
            return None;
        }

        let own = deployment.spec_of(replica);
        let service = own.services.get(&replica.service)?;
        let mount = own.postgres_data(service)?;
        let key = service.volume_of(mount)?;
        let volume = &own.volumes.get(key)?.engine_name;

        let is_archived = state.wal_window(deployment.spec(), key).is_some()
            && service.replicas <= 1
            && state.holds(&deployment.name, volume, node);
        is_archived.then(|| Self {
            volume: (deployment.name.clone(), volume.clone()),
            replica: replica.id.clone(),
            server: WalServer::of(&replica.service, service),
            target: mount.target.trim_end_matches('/').to_owned(),
            subpath: match &mount.source {
                MountSource::Volume { subpath, .. } => subpath.clone(),
                _ => None,
            },
        })
    }

    /// Returns true while [`due`] includes this task.
    pub fn is_due(&self, state: &ClusterState, node: &NodeName) -> bool {
        let current = || {
            let deployment = state.deployments.get(&self.volume.0)?;
            Self::of(
                state,
                deployment,
                deployment.replicas.get(&self.replica)?,
                node,
            )
        };

        current().as_ref() == Some(self)
    }

    /// Returns the path in the volume of the server's `PGDATA`, unless that is outside of it.
    pub fn folder(&self, data: &str) -> Option<String> {
        let subpath = self.subpath.as_deref().unwrap_or_default();

        is_inside(data, &self.target).then(|| format!("{subpath}{}", &data[self.target.len()..]))
    }

    /// Returns the values that the current note must have.
    pub fn context(&self, state: &ClusterState) -> Option<WalContext> {
        let (name, volume) = &self.volume;

        Some(WalContext {
            migrations: state.migration_marks(name, volume),
            revision: revision_of_data(state.deployments.get(name)?).number,
            variables: state.variables.get(name).map(|blob| blob.hash.clone()),
        })
    }

    /// Returns true if a copy of the volume is newer than `at`. The stream must then be extended,
    /// even without a commit, so that no restore prefers that copy to it.
    pub fn has_copy_since(&self, state: &ClusterState, at: Timestamp) -> bool {
        let Some(record) = state.volume_copies.record(&self.volume.0, &self.volume.1) else {
            return false;
        };
        let base = record
            .backup
            .as_ref()
            .and_then(|backup| backup.wal.as_ref());

        base.is_some_and(|base| base.sealed_at > at)
            || record
                .standby
                .as_ref()
                .is_some_and(|copy| copy.snapshot.at > at)
    }
}

impl WalNote {
    /// Describes the data that a replay up to this note makes of a backup.
    pub fn describe(self, base: &VolumeSnapshot, mut replay: WalReplay) -> VolumeSnapshot {
        // The server's own steps, such as a conversion, change files without writing to the log.
        let own = self.server.service;
        let mut migrations = self.migrations;
        migrations.remove(&own);
        migrations.extend(base.migrations.get(&own).map(|mark| (own, *mark)));

        replay.image = self.server.image.reference;
        VolumeSnapshot {
            at: replay.until,
            migrations,
            replay: Some(Box::new(replay)),
            ..base.clone()
        }
    }
}

impl WalServer {
    /// Returns the same service as a deployment now has it.
    pub fn current(&self, state: &ClusterState, name: &DeploymentName) -> Option<Self> {
        let service = state
            .deployments
            .get(name)?
            .spec()
            .services
            .get(&self.service)?;

        Some(Self::of(&self.service, service))
    }

    fn of(name: &ServiceName, service: &ServiceSpec) -> Self {
        let container = &service.container;
        let unpinned = || ClusterImage {
            name: container.image.clone(),
            reference: container.reference(),
            platform: container.platform.clone(),
            is_pullable: true,
        };

        Self {
            service: name.clone(),
            image: ClusterImage::of(service).unwrap_or_else(unpinned),
            user: container.user.clone(),
        }
    }
}

/// Returns true if a stream needs a backup now. A volume's first one keeps its usual time.
pub(super) fn lacks_base(record: &CopyRecord, now: Timestamp) -> bool {
    let may_follow = record.backup.as_ref().is_some_and(|last| {
        last.counts_as_backup() || !(last.at..last.at + EXTRA_BACKUP_SPACING).contains(&now)
    });

    record.wal.stream.is_some() && record.wal.since.is_none() && may_follow
}

/// Returns true if a database may keep this much log for the store. It thereby takes at most half
/// of the space that was free.
pub fn may_keep(backlog_bytes: u64, free_bytes: u64) -> bool {
    backlog_bytes <= MAX_BACKLOG_BYTES.min(free_bytes)
}
