//! Finds the data, files and ports that services lose.

use std::collections::BTreeSet;

use super::loss::{Loss, LostPlace};
use crate::cluster::ClusterState;
use crate::cluster::deployment::Deployment;
use crate::cluster::lineage::LineageRecord;
use crate::deployments::postgres;
use crate::id::ServiceName;
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, Mount, MountSource, ServiceSpec};
use crate::volumes::bind_layout::is_freed;

/// A service of the running release, and its successor.
struct ServiceChange<'a> {
    state: &'a ClusterState,
    running: &'a Deployment,
    spec: &'a DeploymentSpec,
    name: &'a ServiceName,
    old: &'a ServiceSpec,
    /// `None` if the service is removed or renamed.
    new: Option<&'a ServiceSpec>,
}

pub(super) fn find(
    state: &ClusterState,
    running: &Deployment,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Vec<Loss> {
    let host_data: BTreeSet<String> = spec
        .services
        .values()
        .flat_map(|service| spec.host_data(service))
        .collect();

    let mut losses = Vec::new();
    for (name, old) in &running.spec().services {
        if bundle.inactive.contains(name.as_str()) {
            let profile = running.revision().bundle.first_profile(name);
            losses.push(Loss::Profile {
                service: name.clone(),
                profile: profile.unwrap_or_else(|| "<profile>".to_owned()),
            });
            continue;
        }

        let change = ServiceChange {
            state,
            running,
            spec,
            name,
            old,
            new: spec.services.get(name),
        };
        losses.extend(change.left_volumes());
        losses.extend(change.left_host_data(&host_data));
        losses.extend(change.left_unnamed_volumes());
        losses.extend(change.hidden_files());
        losses.extend(change.missing_files());
        losses.extend(change.deleted_files());
        losses.extend(change.closed_ports());
    }
    losses
}

impl ServiceChange<'_> {
    /// Returns the volumes that the service no longer finds at their paths. Those of a removed
    /// service are kept if any other mounts them, as after a rename.
    fn left_volumes(&self) -> Vec<Loss> {
        let name = &self.spec.name;
        // A lost volume may have a backup or a standby copy.
        let exists = |volume: &str| {
            self.state.holders(name, volume).next().is_some()
                || self.state.loss(name, volume).is_some()
        };
        let is_left = |&(mount, volume): &(&Mount, &str)| {
            let Some(new) = self.new else {
                let services = self.spec.services.values();
                return services
                    .flat_map(|service| named_volumes(self.spec, service))
                    .all(|(_, other)| other != volume);
            };

            // A service that only reads a volume may stop doing so, but must not read an empty one.
            match named_volumes(self.spec, new).find(|(other, _)| other.target == mount.target) {
                Some((_, other)) if other != volume => !mount.read_only || !exists(other),
                Some((other, _)) => !mount.read_only && subpath(other) != subpath(mount),
                None if postgres::follows_mount(self.old, new, &mount.target) => {
                    named_volumes(self.spec, new).all(|(_, other)| other != volume)
                }
                None => {
                    !mount.read_only
                        && !self
                            .old
                            .volume_of(mount)
                            .is_some_and(|key| is_freed(Some(self.running.spec()), self.spec, key))
                }
            }
        };

        named_volumes(self.running.spec(), self.old)
            .filter(|(mount, volume)| {
                exists(volume) && !self.old.disposable.contains(&mount.target)
            })
            .filter(is_left)
            .map(|(mount, volume)| match mount.source {
                MountSource::Files(_) => self.data(&mount.target, LostPlace::Bind(volume.into())),
                _ => self.data(&mount.target, LostPlace::Volume(volume.into())),
            })
            .collect()
    }

    /// Returns the paths of the host and the external volumes that are not among those in `kept`.
    fn left_host_data(&self, kept: &BTreeSet<String>) -> Vec<Loss> {
        let old_spec = self.running.spec();
        let target_of = |place: &str| {
            let is_source = |mount: &&Mount| match &mount.source {
                MountSource::Bind(bind) => bind.path == place,
                MountSource::Volume { key, .. } => old_spec.volumes[key].engine_name == place,
                _ => false,
            };
            self.old.container.mounts.iter().find(is_source)
        };

        old_spec
            .host_data(self.old)
            .difference(kept)
            .map(|place| {
                let target = target_of(place).map_or(place, |mount| &mount.target);
                self.data(target, LostPlace::Host(place.clone()))
            })
            .collect()
    }

    /// Returns the volumes without a name whose service is removed, or that another mount hides.
    fn left_unnamed_volumes(&self) -> Vec<Loss> {
        let source_at = |service, path| mount_at(service, path).map(|mount| &mount.source);

        self.running
            .replicas_of(self.name)
            .flat_map(|replica| &replica.observed.volumes)
            .filter(|path| self.old.keeps(path))
            .filter(|path| {
                self.new
                    .is_none_or(|new| source_at(new, path) != source_at(self.old, path))
            })
            .map(|path| self.data(path, LostPlace::UnnamedVolume))
            .collect()
    }

    /// Returns the new writable mounts inside a volume, which hide the files below them.
    fn hidden_files(&self) -> Vec<Loss> {
        let hidden = |mount: &Mount| {
            let (_, volume) = named_volumes(self.running.spec(), self.old)
                .filter(|(outer, _)| !matches!(outer.source, MountSource::Files(_)))
                .find(|(outer, _)| {
                    let folder = format!("{}/", outer.target.trim_end_matches('/'));
                    mount.target.starts_with(&folder)
                })?;
            Some(self.data(&mount.target, LostPlace::HiddenIn(volume.into())))
        };

        self.new_mounts()
            .filter(|mount| !mount.read_only && mount_at(self.old, &mount.target).is_none())
            .filter_map(hidden)
            .collect()
    }

    /// Returns the files of the project that the service reads, and that are no longer there.
    fn missing_files(&self) -> Vec<Loss> {
        let is_volume = |mount: &Mount| matches!(mount.source, MountSource::Volume { .. });
        let was_file = |path: &str| {
            mount_at(self.old, path).is_some_and(|old| matches!(old.source, MountSource::Files(_)))
        };

        self.new_mounts()
            .filter(|mount| mount.read_only && is_volume(mount) && was_file(&mount.target))
            .map(|mount| Loss::ProjectFile {
                service: self.name.clone(),
                target: mount.target.clone(),
            })
            .collect()
    }

    /// Returns the binds that have moved in, and lack a file that the last deploy had. The old
    /// stack may have written it, and another checkout of the project would not have it.
    fn deleted_files(&self) -> Vec<Loss> {
        let lineage = LineageRecord::of(self.state, &self.spec.name);
        let files = |service, target| match &mount_at(service, target)?.source {
            MountSource::Files(tree) => Some(BTreeSet::from_iter(
                tree.files.iter().map(|file| &file.path),
            )),
            _ => None,
        };

        self.old
            .bind_volumes
            .iter()
            .filter(|(_, key)| lineage.compose.originals.contains_key(*key))
            .filter_map(|(target, _)| {
                let (old, new) = (files(self.old, target)?, files(self.new?, target)?);

                Some(Loss::MovedFile {
                    service: self.name.clone(),
                    path: format!("{target}/{}", old.difference(&new).next()?),
                })
            })
            .collect()
    }

    fn closed_ports(&self) -> Option<Loss> {
        let new = self.new?;
        let was_open = self.old.ports.iter().any(|port| !port.is_local);

        (was_open && !new.ports.is_empty() && self.spec.is_enclosed(new)).then(|| Loss::Ports {
            service: self.name.clone(),
        })
    }

    fn new_mounts(&self) -> impl Iterator<Item = &Mount> {
        self.new.into_iter().flat_map(|new| &new.container.mounts)
    }

    fn data(&self, target: &str, place: LostPlace) -> Loss {
        Loss::Data {
            service: self.name.clone(),
            target: target.to_owned(),
            place,
        }
    }
}

fn subpath(mount: &Mount) -> Option<&String> {
    match &mount.source {
        MountSource::Volume { subpath, .. } => subpath.as_ref(),
        _ => None,
    }
}

fn mount_at<'a>(service: &'a ServiceSpec, target: &str) -> Option<&'a Mount> {
    let mut mounts = service.container.mounts.iter();

    mounts.find(|mount| mount.target == target)
}

/// Returns each mount of a named volume or of a bind that is data, with the volume's Docker name.
fn named_volumes<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a Mount, &'a str)> {
    let mounts = service.container.mounts.iter();

    mounts.filter_map(|mount| {
        Some((
            mount,
            &*spec.volumes.get(service.volume_of(mount)?)?.engine_name,
        ))
    })
}
