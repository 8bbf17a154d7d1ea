//! The anonymous volumes of a node: those from `volumes: [/path]` and those that images declare.
//!
//! Each belongs to one replica. When that replica is removed, the next one of its service on this
//! node inherits the volume, as when `docker compose` recreates a container. The state has one
//! Docker name for each service and path, which the first volume gets. Those of further replicas
//! are only in this record.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::DesiredReplica;
use super::labels::VOLUMES_LABEL;
use crate::manifest::storage::is_inside;

use crate::cluster::deployment::Replica;
use crate::cluster::engine::{ContainerRequest, EngineVolume, LocalVolume, RuntimeError};
use crate::cluster::lineage::LineageRecord;

use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{VolumeId, sibling_key, split_sibling};
use crate::hash::sha256_hex;
use crate::id::{ClusterId, DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::manifest::data_volumes::{split_unnamed, unnamed_key};
use crate::manifest::spec::{Mount, MountSource, ServiceSpec, VolumeSpec};
use crate::node::containers;
use crate::shell::Suggestion;
use crate::time::Timestamp;

/// The record of a node's anonymous volumes, stored on its disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnnamedVolumes {
    volumes: Vec<UnnamedVolume>,
    /// The origin of the replica that each volume belongs to, by Docker name. It keeps a volume
    /// with its host name, and with the other volumes of its replica.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    origins: BTreeMap<String, u64>,
    /// The Docker names of the volumes that have existed. None is created again as an empty one.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    created: BTreeSet<String>,
    /// The Docker names of the volumes that have outlived a sibling, and keep their numbers.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    numbered: BTreeSet<String>,
}

/// An anonymous volume on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnnamedVolume {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// The mount path in containers.
    pub path: String,
    pub engine_name: String,
    /// True if Docker named it, because an earlier JACO version created its container.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_adopted: bool,
    /// The replica that uses it, or last did.
    pub replica: ReplicaId,
    /// The time at which it was assigned to that replica.
    pub since: Timestamp,
}

impl UnnamedVolume {
    /// Returns the name by which commands refer to it, such as `db:/var/lib/db`.
    pub fn key(&self) -> String {
        unnamed_key(&self.service, &self.path)
    }

    /// Returns the Docker name that the state has for its service and path.
    fn recorded_name(&self, state: &ClusterState, node: &NodeName) -> String {
        VolumeId::new(&self.deployment, &self.key(), node)
            .recorded(state)
            .volume
    }

    /// Returns true if its data is gone, given the labels of the Docker volume with its name. If
    /// that has lost the labels, `docker run -v` has created it empty.
    pub fn is_gone(&self, labels: Option<&BTreeMap<String, String>>) -> bool {
        labels.is_none_or(|labels| labels.is_empty() && !self.is_adopted)
    }
}

/// Returns the paths of a service's anonymous volumes that outlive a container: those in its
/// manifests, those of its image where nothing else is mounted, and those of earlier images.
pub fn paths(service: &ServiceSpec, of_image: &[String]) -> BTreeSet<String> {
    let mounts = &service.container.mounts;
    let declared = mounts
        .iter()
        .filter(|mount| mount.source == MountSource::Anonymous)
        .map(|mount| mount.target.as_str());
    let is_mounted = |path: &&str| mounts.iter().any(|mount| mount.target == **path);
    let of_image = of_image.iter().map(|path| path.trim_end_matches('/'));
    let known = service.unnamed_volumes.keys().map(String::as_str);
    let paths = declared
        .chain(known)
        .chain(of_image.filter(|path| !is_mounted(path)));
    let kept = paths.filter(|path| service.keeps(path));
    kept.map(str::to_owned).collect()
}

/// Returns the volume into which an import goes, if `id` has no name.
pub fn imported(id: &VolumeId, volume: &VolumeSpec) -> Option<LocalVolume> {
    split_unnamed(&id.volume).map(|_| LocalVolume {
        name: volume.engine_name.clone(),
        deployment: id.deployment.clone(),
        key: id.volume.clone(),
    })
}

impl UnnamedVolumes {
    /// Returns all recorded volumes.
    pub fn all(&self) -> &[UnnamedVolume] {
        &self.volumes
    }

    /// Returns the mount paths of each replica's volumes.
    pub fn by_replica(&self) -> BTreeMap<ReplicaId, BTreeSet<String>> {
        let mut paths: BTreeMap<ReplicaId, BTreeSet<String>> = BTreeMap::new();
        for volume in &self.volumes {
            let own = paths.entry(volume.replica.clone()).or_default();
            own.insert(volume.path.clone());
        }
        paths
    }

    /// Checks that no volume at `paths`, which a new image declares, hides a service's data.
    ///
    /// # Errors
    ///
    /// [`RuntimeError::Refused`] with the path.
    pub fn require_nothing_hidden(
        &self,
        wanted: &DesiredReplica,
        paths: &BTreeSet<String>,
    ) -> Result<(), RuntimeError> {
        let name = &wanted.replica.service;
        let Some(((old, _), new)) = wanted
            .deployment
            .previous_version(name)
            .zip(wanted.service())
        else {
            return Ok(());
        };

        let is_new = |path: &&String| {
            let key = unnamed_key(name, path);
            old.container.reference() != new.container.reference()
                && !new.unnamed_volumes.contains_key(*path)
                && old
                    .container
                    .mounts
                    .iter()
                    .all(|mount| mount.target != **path)
                && self
                    .with_key(&wanted.replica.deployment, &key)
                    .next()
                    .is_none()
        };
        let is_in_data = |path: &&String| {
            let mounts = old.container.mounts.iter().filter(|mount| {
                !mount.read_only && !matches!(mount.source, MountSource::Tmpfs { .. })
            });
            let mut folders = mounts
                .map(|mount| &mount.target)
                .chain(old.unnamed_volumes.keys());
            folders.any(|folder| old.keeps(folder) && is_inside(path, folder))
        };

        paths.iter().filter(is_new).find(is_in_data).map_or(Ok(()), |path| {
            Err(RuntimeError::Refused(format!(
                "the new image declares a volume at {path}, which would hide the data there; move \
                 those files away, and add {path} to the service's `volumes`"
            )))
        })
    }

    /// Returns the mount paths of one replica's volumes.
    pub fn paths_of(&self, replica: &ReplicaId) -> BTreeSet<String> {
        let own = self.volumes.iter().filter(|it| it.replica == *replica);
        own.map(|it| it.path.clone()).collect()
    }

    /// Adds the volume of a container that an earlier version created, unless its service mounts
    /// another source there.
    pub fn adopt(&mut self, state: &ClusterState, found: &EngineVolume) {
        let Ok(replica) = state.replica(&found.replica) else {
            return;
        };
        let deployment = &state.deployments[&replica.deployment];
        let service = deployment.service_of(replica);
        let keeps = service.is_some_and(|service| {
            paths(service, std::slice::from_ref(&found.path)).contains(&found.path)
        });
        let is_known = |it: &UnnamedVolume| it.engine_name == found.name;
        if keeps && !replica.service.is_one_off() && !self.volumes.iter().any(is_known) {
            self.volumes.push(UnnamedVolume {
                engine_name: found.name.clone(),
                is_adopted: true,
                ..new(replica, &found.path, state.clock)
            });
        }
    }

    /// Adds a labelled volume that the record lacks, for the next replica that needs it.
    pub fn recover(&mut self, state: &ClusterState, found: &LocalVolume) {
        let (key, origin) = split_sibling(&found.key);
        let Some((service, path)) = split_unnamed(key) else {
            return;
        };

        self.created.insert(found.name.clone());
        let is_known = |it: &UnnamedVolume| it.engine_name == found.name;
        if self.volumes.iter().any(is_known) {
            return;
        }

        self.origins
            .extend(origin.map(|origin| (found.name.clone(), origin)));
        self.volumes.push(UnnamedVolume {
            deployment: found.deployment.clone(),
            service: ServiceName::new(service),
            path: path.to_owned(),
            engine_name: found.name.clone(),
            is_adopted: false,
            replica: ReplicaId::new(""),
            since: state.clock,
        });
    }

    /// Assigns volumes at these paths to a replica: its own, those of a replica that has left this
    /// node, or new ones.
    pub fn assign(&mut self, state: &ClusterState, replica: &Replica, paths: &BTreeSet<String>) {
        let lineage = LineageRecord::of(state, &replica.deployment);
        let origin = lineage.origin(replica);
        let of_siblings: BTreeSet<u64> = state
            .deployments
            .get(&replica.deployment)
            .into_iter()
            .flat_map(|deployment| deployment.replicas_of(&replica.service))
            .filter(|other| other.node == replica.node && other.id != replica.id)
            .map(|other| lineage.origin(other))
            .collect();

        for path in paths {
            let fits = |it: &UnnamedVolume| {
                it.deployment == replica.deployment
                    && it.service == replica.service
                    && it.path == *path
            };
            if self
                .volumes
                .iter()
                .any(|it| fits(it) && it.replica == replica.id)
            {
                continue;
            }
            let is_free = |it: &&mut UnnamedVolume| {
                let user = state.replica(&it.replica);
                let owner = self.origins.get(&it.engine_name);
                fits(it)
                    && owner.is_none_or(|owner| !of_siblings.contains(owner))
                    && !user.is_ok_and(|user| user.node == replica.node)
            };
            // Of those of other origins, the volume that was used last has the newest data.
            let free = self.volumes.iter_mut().filter(is_free);
            let best = free.max_by_key(|volume| {
                let owner = self.origins.get(&volume.engine_name);
                (owner == Some(&origin), volume.since, owner)
            });
            match best {
                Some(free) => {
                    free.replica = replica.id.clone();
                    free.since = state.clock;
                }
                None => {
                    let mut volume = new(replica, path, state.clock);
                    let first = volume.recorded_name(state, &replica.node);
                    if self.volumes.iter().all(|other| other.engine_name != first) {
                        volume.engine_name = first;
                    }
                    self.volumes.push(volume);
                }
            }
        }
        self.note_origins(state);
    }

    fn note_origins(&mut self, state: &ClusterState) {
        for volume in &self.volumes {
            if let Ok(replica) = state.replica(&volume.replica) {
                let origin = LineageRecord::of(state, &replica.deployment).origin(replica);
                self.origins.insert(volume.engine_name.clone(), origin);
            }
        }
    }

    /// Records that a container of a replica has started, so its volumes exist.
    pub fn note_created(&mut self, replica: &ReplicaId) {
        let own = self
            .volumes
            .iter()
            .filter(|volume| volume.replica == *replica && !volume.is_adopted);

        self.created
            .extend(own.map(|volume| volume.engine_name.clone()));
    }

    /// Returns the volumes that Docker must still have before a replica starts, each with the error
    /// for its absence. The state records the loss of the others, which have its name.
    pub fn required(
        &self,
        state: &ClusterState,
        replica: &Replica,
    ) -> Vec<(UnnamedVolume, RuntimeError)> {
        self.volumes
            .iter()
            .filter(|volume| volume.replica == replica.id && self.was_created(&volume.engine_name))
            .filter(|volume| volume.engine_name != volume.recorded_name(state, &replica.node))
            .filter_map(|volume| {
                let key = self.listed_key(&volume.engine_name)?;
                let target = format!("{}/{key}", replica.deployment);
                let node = &replica.node;
                let message = format!(
                    "its volume {target} is missing on {node}; mount its disk again, or to start \
                     without its data, stop the service and run {remove}",
                    remove = Suggestion::new("jaco volume remove")
                        .arg(&target)
                        .option("--node", node)
                );
                Some((volume.clone(), RuntimeError::Refused(message)))
            })
            .collect()
    }

    /// Returns the Docker name of the only volume that counts for a key: the only one in use, or
    /// else the only one. A volume that Docker has named cannot be copied, and does not count.
    pub fn sole(
        &self,
        state: &ClusterState,
        node: &NodeName,
        deployment: &DeploymentName,
        key: &str,
    ) -> Option<String> {
        let is_used = |volume: &&UnnamedVolume| {
            state
                .replica(&volume.replica)
                .is_ok_and(|user| user.node == *node)
        };
        let mut volumes = Vec::from_iter(self.with_key(deployment, key));
        if volumes.iter().any(is_used) {
            volumes.retain(is_used);
        }

        let [sole] = volumes[..] else {
            return None;
        };
        (!sole.is_adopted).then(|| sole.engine_name.clone())
    }

    /// Returns true if Docker has had a volume with JACO's labels under this name.
    pub fn was_created(&self, engine_name: &str) -> bool {
        self.created.contains(engine_name)
    }

    /// Returns the name by which commands refer to a Docker volume, if it is one of these.
    pub fn listed_key(&self, engine_name: &str) -> Option<String> {
        let volume = self
            .volumes
            .iter()
            .find(|volume| volume.engine_name == engine_name)?;
        let key = volume.key();
        let is_numbered = self.numbered.contains(engine_name)
            || self.with_key(&volume.deployment, &key).nth(1).is_some();

        Some(match self.origins.get(engine_name) {
            Some(origin) if is_numbered => sibling_key(&key, *origin),
            _ => key,
        })
    }

    /// Returns the Docker name of the volume that a command refers to.
    pub fn engine_name_of(&self, id: &VolumeId) -> Option<String> {
        self.with_key(&id.deployment, split_sibling(&id.volume).0)
            .map(|volume| volume.engine_name.clone())
            .find(|name| self.listed_key(name).as_ref() == Some(&id.volume))
    }

    fn with_key(
        &self,
        deployment: &DeploymentName,
        key: &str,
    ) -> impl Iterator<Item = &UnnamedVolume> {
        self.volumes
            .iter()
            .filter(move |volume| volume.deployment == *deployment && volume.key() == key)
    }

    /// Adds the volumes of its replica to a container.
    pub fn mount(&self, cluster: &ClusterId, request: &mut ContainerRequest) {
        let managed = (VOLUMES_LABEL.to_owned(), "managed".to_owned());
        request.labels.extend([managed]);
        for volume in self.volumes.iter().filter(|it| it.replica == request.name) {
            let key = volume.key();
            let source = MountSource::Volume {
                key: key.clone(),
                nocopy: false,
                subpath: None,
            };
            let mounts = &mut request.spec.mounts;
            match mounts.iter_mut().find(|it| it.target == volume.path) {
                Some(mount) => mount.source = source,
                None => mounts.push(Mount {
                    target: volume.path.clone(),
                    source,
                    read_only: false,
                }),
            }
            let spec = VolumeSpec {
                engine_name: volume.engine_name.clone(),
                // An adopted volume lacks our labels and must never be re-created.
                external: volume.is_adopted,
                ..VolumeSpec::default()
            };
            let spec = containers::owned(cluster, &volume.deployment, &key, &spec);
            request.volumes.insert(key, spec);
        }
    }

    /// Returns the volumes of previews that have ended. Only an operator removes any other.
    pub fn obsolete(&mut self, state: &ClusterState) -> Vec<UnnamedVolume> {
        self.note_origins(state);

        let is_closed =
            |name: &DeploymentName| name.is_preview() && !state.deployments.contains_key(name);
        let volumes = self.volumes.iter();
        volumes
            .filter(|volume| is_closed(&volume.deployment))
            .cloned()
            .collect()
    }

    /// Removes a volume that no longer exists in Docker from the record.
    pub fn forget(&mut self, engine_name: &str) {
        let mut volumes = self.volumes.iter();
        if let Some(gone) = volumes.find(|volume| volume.engine_name == engine_name) {
            let key = gone.key();
            let siblings = self.with_key(&gone.deployment, &key);
            let names = Vec::from_iter(siblings.map(|sibling| sibling.engine_name.clone()));
            self.numbered.extend(names);
        }

        self.volumes.retain(|it| it.engine_name != engine_name);
        self.numbered.remove(engine_name);
        self.origins.remove(engine_name);
        self.created.remove(engine_name);
    }
}

fn new(replica: &Replica, path: &str, now: Timestamp) -> UnnamedVolume {
    // Include the placement time, because ids are reused after a deployment is deleted.
    let origin = format!("{} {} {path}", replica.id, replica.placed_at.0);
    let (deployment, service) = (&replica.deployment, &replica.service);
    let hash = &sha256_hex(origin.as_bytes())[..12];
    UnnamedVolume {
        deployment: deployment.clone(),
        service: service.clone(),
        path: path.to_owned(),
        engine_name: format!("jaco_{deployment}_{service}_{hash}"),
        is_adopted: false,
        replica: replica.id.clone(),
        since: now,
    }
}
