//! Gives a volume to each place where a container writes, and decides which replicas share it.
//!
//! A writable bind with files and a volume without a name have no entry under `volumes` in the
//! compose file. They get one here, so that placement, backups and moves treat them like any other.
//! That happens after the spec hash is taken, so learning of a volume does not replace a container.

use std::collections::BTreeSet;

use super::bind_list::BindMount;
use super::data_volumes::{KnownVolumes, hashed_name, is_path_key, split_unnamed, unnamed_key};
use super::spec::{
    DeploymentSpec, FileKind, Mount, MountSource, ServiceSpec, UpdateOrder, VolumeSpec,
};
use crate::values::hash::sha256_hex;
use crate::values::id::SpecHash;

impl DeploymentSpec {
    /// Adds the volumes of writable binds, and those without a name that are declared or known.
    pub(crate) fn add_data_volumes(&mut self, binds: &[BindMount], known: &KnownVolumes) {
        let written: BTreeSet<&String> = binds
            .iter()
            .filter(|bind| !bind.read_only || known.names.contains_key(&bind.path))
            .map(|bind| &bind.path)
            .collect();
        for bind in binds {
            if !bind.is_data() && written.contains(&bind.path) {
                self.add_bind_volume(bind);
            }
        }

        self.services
            .values_mut()
            .for_each(ServiceSpec::hash_bind_kinds);

        let declared = self.services.iter().flat_map(|(name, service)| {
            let mounts = service.container.mounts.iter();
            mounts
                .filter(|mount| mount.source == MountSource::Anonymous)
                .map(|mount| unnamed_key(name, &mount.target))
        });
        for key in Vec::from_iter(declared.chain(known.names.keys().cloned())) {
            self.add_unnamed_volume(&key);
        }

        for (key, name) in &known.names {
            if let Some(volume) = self.volumes.get_mut(key).filter(|_| is_path_key(key)) {
                volume.engine_name.clone_from(name);
            }
        }
    }

    /// Returns the Docker names of a service's volumes that have no name in the files.
    pub fn unnamed_volumes<'a>(
        &'a self,
        service: &'a ServiceSpec,
    ) -> impl Iterator<Item = &'a str> {
        service
            .volume_keys()
            .filter(|key| split_unnamed(key).is_some())
            .filter_map(|key| Some(self.volumes.get(key)?.engine_name.as_str()))
    }

    /// Returns true for the volume of a bind that the project's files fill.
    pub fn has_project_files(&self, key: &str) -> bool {
        let mut binds = self
            .services
            .values()
            .flat_map(|service| service.bind_volumes.values());

        binds.any(|path| path == key)
    }

    fn add_bind_volume(&mut self, bind: &BindMount) {
        let volume = VolumeSpec {
            engine_name: hashed_name(self.name.as_str(), &bind.path),
            is_file: bind.is_file,
            ..VolumeSpec::default()
        };
        self.volumes.insert(bind.path.clone(), volume);

        if let Some(service) = self.services.get_mut(&bind.service) {
            service
                .bind_volumes
                .insert(bind.target.clone(), bind.path.clone());

            // A canary asks for two versions on the same files.
            if service.rollout.canary.is_some() {
                service.update.order.get_or_insert(UpdateOrder::StartFirst);
            }
        }
    }

    /// Adds a volume without a name, unless its service mounts something else at that path, or does
    /// not keep it. Returns true if the volume is new.
    pub fn add_unnamed_volume(&mut self, key: &str) -> bool {
        let Some((name, path)) = split_unnamed(key) else {
            return false;
        };
        let is_hiding =
            |mount: &Mount| mount.target == path && mount.source != MountSource::Anonymous;
        let Some(service) = self.services.get_mut(name).filter(|service| {
            service.keeps(path)
                && !service.container.mounts.iter().any(is_hiding)
                && !service.unnamed_volumes.contains_key(path)
        }) else {
            return false;
        };

        service
            .unnamed_volumes
            .insert(path.to_owned(), key.to_owned());
        self.volumes
            .insert(key.to_owned(), VolumeSpec::of(self.name.as_str(), key));
        true
    }
}

impl ServiceSpec {
    /// Adds to the spec hash each bind that is not what its mount suggests: a writable copy, or a
    /// read-only volume. A container cannot change between a copy and a volume.
    fn hash_bind_kinds(&mut self) {
        for mount in &self.container.mounts {
            let is_bind =
                matches!(&mount.source, MountSource::Files(tree) if tree.kind == FileKind::Bind);

            if is_bind && mount.read_only == self.bind_volumes.contains_key(&mount.target) {
                let text = format!("{} {}", self.spec_hash, mount.target);
                self.spec_hash = SpecHash::new(sha256_hex(text.as_bytes()));
            }
        }
    }

    /// Returns the key of the volume behind a mount, unless that has no name.
    pub fn volume_of<'a>(&'a self, mount: &'a Mount) -> Option<&'a str> {
        match &mount.source {
            MountSource::Volume { key, .. } => Some(key),
            MountSource::Files(_) => self.bind_volumes.get(&mount.target).map(String::as_str),
            _ => None,
        }
    }

    /// Returns the keys of all volumes that the service mounts.
    pub fn volume_keys(&self) -> impl Iterator<Item = &str> {
        self.volume_mounts().map(|mount| mount.key)
    }

    /// Returns the mounts of all volumes.
    pub fn volume_mounts(&self) -> impl Iterator<Item = VolumeMount<'_>> {
        let declared = self.container.mounts.iter().filter_map(|mount| {
            Some(VolumeMount {
                key: self.volume_of(mount)?,
                target: &mount.target,
                read_only: mount.read_only,
            })
        });
        let unnamed = self
            .unnamed_volumes
            .iter()
            .filter(|(path, _)| self.keeps(path));

        declared.chain(unnamed.map(|(target, key)| VolumeMount {
            key,
            target,
            read_only: false,
        }))
    }

    /// Returns true for a volume without a name, of which each of several replicas has its own.
    pub fn has_volume_per_replica(&self, key: &str) -> bool {
        (self.replicas > 1 || self.spans_nodes()) && split_unnamed(key).is_some()
    }

    /// Returns true if each replica has a volume without a name, from the files or from the image.
    pub fn has_unnamed_volume(&self) -> bool {
        self.declares_unnamed_volume() || self.unnamed_volumes.keys().any(|path| self.keeps(path))
    }
}

/// A volume at a path of a container.
#[derive(Clone, Copy, Debug)]
pub struct VolumeMount<'a> {
    pub key: &'a str,
    pub target: &'a str,
    pub read_only: bool,
}
