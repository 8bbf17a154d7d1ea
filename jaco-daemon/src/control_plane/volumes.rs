//! API calls that list, back up, restore and remove volumes on the nodes that hold them.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::queries::volume_users::{external_users, volume_users};
use jaco_core::cluster::volumes::{VolumeAccess, VolumeId, VolumeSource, split_sibling};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::deployments::way_back::plan::RollbackPlan;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentName, NodeName};
use jaco_core::manifest::spec::{DeploymentSpec, VolumeSpec};
use jaco_core::node::containers;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::control_plane::{BackupOptions, StateCalls, VolumeCalls};
use jaco_core::ports::volume_store::{LocalVolume, NodeVolumes};
use jaco_core::secret::Secret;
use jaco_core::use_cases::recovery::may_export_alone;
use jaco_core::volumes::cluster_restore::RestoreOrder;
use jaco_core::volumes::removal::{self, VolumeRemoval};
use jaco_core::volumes::restores::{RestoreRequest, check_import};
use jaco_core::volumes::snapshots::SnapshotChoice;
use jaco_core::volumes::store::{SnapshotHistory, StoreRequest};
use jaco_core::volumes::view::recovery::{ClusterRestore, StoreListing};
use jaco_core::volumes::view::volume::{VolumeList, VolumeRow};
use jaco_core::volumes::{self, Wanted, ownership, restores};

use super::LocalControlPlane;

/// Maximum time to wait for stopping containers to release a volume.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time that an apply waits for a node's list of volumes.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// A function that returns the node, the key and the spec of the volume for an upload.
type FindDestination = fn(&ClusterState, &Wanted) -> Result<(NodeName, String, VolumeSpec), Error>;

#[async_trait]
impl VolumeCalls for LocalControlPlane {
    async fn volumes(&self) -> Result<VolumeList, Error> {
        let membership = self.require_member()?;
        // Without a quorum, fall back to this node's copy of the state.
        let state = match self.state(true).await {
            Ok(state) => state,
            Err(_) => self.state(false).await?,
        };

        let asked = state.nodes.keys().map(async |node| {
            let volumes = match membership.node(node) {
                Ok(node) => node.volumes().list().await,
                Err(error) => Err(error.to_string()),
            };
            (node.clone(), volumes)
        });

        let mut list = VolumeList::default();
        for (node, volumes) in join_all(asked).await {
            match volumes {
                Ok(volumes) => {
                    let rows = volumes.into_iter().map(|volume| row(&state, &node, volume));
                    list.volumes.extend(rows);
                }
                Err(reason) => drop(list.silent.insert(node, reason)),
            }
        }

        let key = |row: &VolumeRow| (row.deployment.clone(), row.volume.clone(), row.node.clone());
        list.volumes.sort_by_key(key);
        Ok(list)
    }

    async fn read_volume(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        options: BackupOptions,
    ) -> Result<Box<dyn Archive>, Error> {
        let (id, archive) = match self.state(true).await {
            state if let Some(choice) = &options.snapshot => {
                let (id, archive) = self.read_backup(caller, &*state?, wanted, choice).await?;
                (id, Ok(archive))
            }
            Err(failure) if may_export_alone(caller, &failure) => {
                let id = self.find_local(wanted).await?.ok_or(failure)?;
                tracing::warn!(
                    subsystem = "audit",
                    id.volume,
                    "exporting without a majority"
                );
                let archive = self
                    .require_member()?
                    .volumes
                    .export(&id, options.live)
                    .await;
                (id, archive)
            }
            state => {
                let row = volumes::find(&*state?, &self.volumes().await?, wanted)?.clone();
                let (id, volumes) = self
                    .grant_access(caller, &row, VolumeAccess::Backup)
                    .await?;
                let archive = volumes.read(&id, options.live).await;
                (id, archive)
            }
        };
        let archive = archive.map_err(|reason| failed(&id, &reason))?;

        if options.sealed {
            let sealer = &self.require_member()?.sealer;
            Ok(self
                .ports
                .crypto
                .seal_archive(&**sealer, id.deployment.as_str(), archive))
        } else {
            Ok(archive)
        }
    }

    async fn fill_volume(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        archive: Box<dyn Archive>,
    ) -> Result<VolumeRow, Error> {
        self.fill(caller, wanted, archive, volumes::destination)
            .await
    }

    async fn prepare_volume(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        archive: Box<dyn Archive>,
    ) -> Result<VolumeRow, Error> {
        self.fill(caller, wanted, archive, volumes::upcoming_destination)
            .await
    }

    async fn remove_volume(&self, caller: &Caller, wanted: &Wanted) -> Result<VolumeRow, Error> {
        let state = self.state(true).await?;
        let list = self.volumes().await?;
        let VolumeRemoval { row, is_gone, .. } = removal::plan(&state, &list, wanted)?;
        if is_gone {
            return self.accept_loss(caller, row).await;
        }

        let (id, volumes) = self
            .grant_access(caller, &row, VolumeAccess::Remove)
            .await?;
        let removed = volumes.remove(&id).await;
        removed.map_err(|reason| failed(&id, &reason))?;

        if !volumes::has_siblings(&list, &row) && !volumes::is_leftover(&state, wanted, &id) {
            let volume = split_sibling(&id.volume).0.to_owned();
            self.record_held(caller, VolumeId { volume, ..id }, false)
                .await
                .map_err(Error::after_change)?;
        }
        Ok(row)
    }

    async fn set_store(&self, caller: &Caller, request: StoreRequest) -> Result<Secret, Error> {
        self.change_store(caller, request).await
    }

    async fn list_store(&self, store: Option<StoreRequest>) -> Result<StoreListing, Error> {
        self.require_member()?.list_store(store).await
    }

    async fn restore_cluster(
        &self,
        caller: &Caller,
        order: RestoreOrder,
    ) -> Result<ClusterRestore, Error> {
        self.restore_everything(caller, &order).await
    }

    async fn snapshot_history(&self, name: &DeploymentName) -> Result<SnapshotHistory, Error> {
        Ok(self.require_member()?.store.snapshots(name).await?)
    }

    async fn restorable_history(
        &self,
        name: &DeploymentName,
        choice: &SnapshotChoice,
    ) -> Result<SnapshotHistory, Error> {
        Ok(self
            .require_member()?
            .store
            .restorable(name, choice)
            .await?)
    }

    async fn restore_from_store(
        &self,
        caller: &Caller,
        request: &RestoreRequest,
    ) -> Result<RollbackPlan, Error> {
        self.restore(caller, request).await
    }
}

impl LocalControlPlane {
    /// Unpacks a backup on this node, and returns it as an archive.
    async fn read_backup(
        &self,
        caller: &Caller,
        state: &ClusterState,
        wanted: &Wanted,
        choice: &SnapshotChoice,
    ) -> Result<(VolumeId, Box<dyn Archive>), Error> {
        let name = &wanted.deployment;
        let history = self.snapshot_history(name).await?;
        let (volume, snapshot) = restores::of_volume(state, &history, wanted, choice)?;

        let membership = self.require_member()?;
        let id = VolumeId::new(name, &volume, &self.node());
        let audit = Command::Volume {
            id: id.clone(),
            access: VolumeAccess::Backup,
        };
        membership.write(caller, audit).await?;

        let store = membership.store.open(name)?;
        let archive = membership.volumes.export_backup(&id, store, snapshot.id);
        Ok((id.clone(), archive.await))
    }

    /// Finds a volume, and returns it if this node has it.
    async fn find_local(&self, wanted: &Wanted) -> Result<Option<VolumeId>, Error> {
        let state = self.state(false).await?;
        let id = volumes::find(&state, &self.volumes().await?, wanted)?.id();

        Ok((id.node == self.node()).then_some(id))
    }

    async fn fill(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        archive: Box<dyn Archive>,
        destination: FindDestination,
    ) -> Result<VolumeRow, Error> {
        let membership = self.require_member()?;
        let state = self.state(true).await?;

        let client = caller.clone();
        let seen = Arc::clone(&state);
        let may_open = Box::new(move |owner: &str| {
            let owner = DeploymentName::new(owner);
            client.require(&seen, Role::Deploy, Some(&owner)).is_ok()
        });
        let (archive, check_decryption) =
            self.ports
                .crypto
                .open_archive(Arc::clone(&membership.sealer), may_open, archive);

        let (node, key, volume) = destination(&state, wanted)?;
        check_import(
            &state,
            &(wanted.deployment.clone(), volume.engine_name.clone()),
        )?;
        let row = VolumeRow {
            deployment: wanted.deployment.clone(),
            engine_name: volume.engine_name.clone(),
            used_by: Vec::new(),
            volume: key,
            node,
        };
        let (id, volumes) = self
            .grant_access(caller, &row, VolumeAccess::Restore)
            .await?;

        let volume = containers::owned(
            &membership.member.cluster(),
            &row.deployment,
            split_sibling(&row.volume).0,
            &volume,
        );
        let filled = volumes.fill(&id, &volume, archive).await;
        // A failed decryption also fails the fill, and is the more precise error.
        check_decryption()?;
        filled.map_err(|reason| failed(&id, &reason))?;

        let id = VolumeId {
            volume: split_sibling(&id.volume).0.to_owned(),
            ..id
        };
        self.record_held(caller, id, true)
            .await
            .map_err(Error::after_change)?;
        Ok(row)
    }

    /// Records which nodes already have the new volumes of a deployment, so that its services start
    /// where their data is.
    pub(super) async fn find_existing_volumes(
        &self,
        caller: &Caller,
        state: &ClusterState,
        spec: &DeploymentSpec,
    ) -> Result<(), Error> {
        let new = ownership::unrecorded(state, spec);
        if new.is_empty() {
            return Ok(());
        }

        let membership = self.require_member()?;
        let live = state.nodes.values().filter(|node| node.is_live());
        let lists = live.map(async |node| {
            let volumes = membership.node(&node.name).ok()?.volumes();
            let listed = tokio::time::timeout(LIST_TIMEOUT, volumes.list()).await;
            let rows = listed.ok()?.ok()?.into_iter();
            let ids: Vec<_> = rows
                .map(|volume| row(state, &node.name, volume).id())
                .collect();
            Some(ids)
        });
        let lists = join_all(lists.collect::<Vec<_>>()).await;
        let mut found: Vec<VolumeId> = lists.into_iter().flatten().flatten().collect();
        found.retain(|id| id.deployment == spec.name && new.contains(id.volume.as_str()));

        // A volume with a `name` may have been made by hand, or by another program.
        let named = ownership::unrecorded_on_nodes(state, spec)
            .map(|(_, volume)| &volume.engine_name)
            .filter(|name| ownership::split_name(name).is_none());
        for name in named {
            for node in state.nodes.values().filter(|node| node.is_live()) {
                let id = VolumeId::new(&spec.name, name, &node.name);
                if !found.contains(&id) && self.has_unlabelled(&id).await? {
                    found.push(id);
                }
            }
        }

        for id in found {
            self.record_held(caller, id, true).await?;
        }
        Ok(())
    }

    /// Returns true if a node has a volume without labels. Fails for one with foreign labels.
    async fn has_unlabelled(&self, id: &VolumeId) -> Result<bool, Error> {
        let Ok(node) = self.require_member()?.node(&id.node) else {
            return Ok(false);
        };

        match tokio::time::timeout(LIST_TIMEOUT, node.volumes().labels(id)).await {
            Ok(Ok(Some(labels))) if labels.is_empty() => Ok(true),
            Ok(Ok(Some(_))) => {
                let message = ownership::not_owned(&id.volume, &id.node, "has another owner");
                Err(Error::invalid("volumes", message))
            }
            _ => Ok(false),
        }
    }

    /// Clears the record of a lost volume, so that its services start without the data.
    async fn accept_loss(&self, caller: &Caller, lost: VolumeRow) -> Result<VolumeRow, Error> {
        // The log accepts only members, and the volume's own node is gone.
        let here = VolumeRow {
            node: self.require_member()?.member.name.clone(),
            ..lost.clone()
        };

        let (id, _) = self
            .grant_access(caller, &here, VolumeAccess::Remove)
            .await?;
        self.record_held(caller, id, false).await?;
        Ok(lost)
    }

    /// Commits the fact that a node now holds a volume, or no longer holds it.
    async fn record_held(&self, caller: &Caller, id: VolumeId, is_held: bool) -> Result<(), Error> {
        let caller = Caller {
            // The caller's write ID belongs to its main write, not to this one.
            write_id: None,
            ..caller.clone()
        };
        let command = Command::VolumeHeld { id, is_held };
        let membership = self.require_member()?;
        membership.write(&caller, command).await.map(drop)
    }

    /// Commits a grant of access to a volume. The node that holds the volume checks the log for it.
    async fn grant_access(
        &self,
        caller: &Caller,
        row: &VolumeRow,
        access: VolumeAccess,
    ) -> Result<(VolumeId, Arc<dyn NodeVolumes>), Error> {
        let membership = self.require_member()?;
        let id = row.id();
        let released = self.when_released(&id);
        // After a timeout, the write below fails with an error that lists the volume's users.
        let _ = tokio::time::timeout(RELEASE_TIMEOUT, released).await;

        let command = Command::Volume {
            id: id.clone(),
            access,
        };
        membership.write(caller, command).await?;

        let volumes = membership
            .node(&row.node)
            .map_err(Error::internal)?
            .volumes();
        Ok((id, volumes))
    }

    /// Waits for containers that are stopping, so that a backup includes their last writes.
    async fn when_released(&self, id: &VolumeId) -> Result<(), Error> {
        let mut state = self.state(true).await?;
        while volumes::is_being_released(&state, id) {
            self.changed_after(state.index).await;
            state = self.state(false).await?;
        }
        Ok(())
    }
}

fn row(state: &ClusterState, node: &NodeName, mut volume: LocalVolume) -> VolumeRow {
    // Docker's label has the key under which the volume was created.
    if let Some(recorded) = state.volume(&volume.deployment, &volume.name)
        && recorded.source == VolumeSource::Named
        && recorded.key != volume.name
    {
        volume.key.clone_from(&recorded.key);
    }

    let mut row = VolumeRow {
        deployment: volume.deployment,
        volume: volume.key,
        node: node.clone(),
        engine_name: volume.name,
        used_by: Vec::new(),
    };

    let id = row.id();
    let users = volume_users(state, &id);
    row.used_by = users
        .into_iter()
        .chain(external_users(state, &id))
        .cloned()
        .collect();
    row
}

fn failed(id: &VolumeId, reason: &str) -> Error {
    let message = format!("volume {} on {}: {reason}", id.volume, id.node);
    Error::new(ErrorCode::DockerError, message)
}
