//! A rehearsal that runs one service on a backup, for `jaco exec --at` and `jaco cp --at`.
//!
//! It has the release that wrote the backup, if that is still kept, and the services that the
//! chosen one depends on. It runs no migration, so its data stays as it was saved.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{check_rehearsal, confine, data};
use crate::cluster::command::ApplyOrigin;
use crate::cluster::deployment::{Deployment, Revision, service_not_found};
use crate::cluster::previews::PreviewOpening;
use crate::cluster::rights::Rights;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::cluster::{ClusterState, Command};
use crate::error::Error;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, NetworkMode, ServiceKind};
use crate::notice::Notice;
use crate::volumes::restores;
use crate::volumes::snapshots::SnapshotChoice;
use crate::volumes::store::SnapshotHistory;
use crate::volumes::wal_archive::shortfall;

/// An operator's choice of a service and a backup.
pub(crate) struct OpenedBackup<'a> {
    pub(crate) parent: &'a Deployment,
    pub(crate) service: &'a ServiceName,
    pub(crate) history: &'a SnapshotHistory,
    pub(crate) choice: &'a SnapshotChoice,
}

impl OpenedBackup<'_> {
    /// Returns the command that creates the copy `name`, and a notice about each of its volumes.
    pub(crate) fn prepare(
        &self,
        state: &ClusterState,
        rights: &Rights,
        name: &DeploymentName,
    ) -> Result<(Command, Vec<Notice>), Error> {
        let parent = self.parent.spec();
        check_rehearsal(name, parent)?;

        let mut snapshots = restores::of_one_time(state, self.history, self.choice);
        let not_found = || self.choice.not_found(&parent.name);
        let newest = snapshots.values().max_by_key(|snapshot| snapshot.at);
        let revision = self.revision_of(newest.ok_or_else(not_found)?);

        let source = with_dependencies(&revision.spec, self.service)?;
        let is_mounted = |volume: &String| {
            source
                .volumes
                .values()
                .any(|own| own.engine_name == *volume)
        };
        snapshots.retain(|volume, _| is_mounted(volume));

        if self
            .choice
            .select(&Vec::from_iter(snapshots.values().cloned()))
            .is_none()
        {
            let message = format!(
                "neither {} nor a service that it depends on has a volume with such a backup; see \
                 `jaco backup list {}`",
                self.service, parent.name
            );
            return Err(Error::invalid("snapshot", message));
        }

        let mut spec = source.clone();
        spec.name = name.clone();
        data::rename_volumes(&mut spec, state.index);

        let mistakes = confine::mistakes(&spec, parent, rights);
        if let Some(mistake) = mistakes.first() {
            let message = format!("the copy of {mistake}; use `jaco backup export` instead");
            return Err(Error::invalid("service", message));
        }
        confine::services(&mut spec, None);

        let (renamed, mut notices) = fill_volumes(&source, &spec, &snapshots);
        notices.extend(shortfall::notices(
            state,
            &parent.name,
            &snapshots,
            self.choice,
        ));
        let opening = PreviewOpening {
            instance: state.index,
            is_new: true,
            terms: None,
            transfers: data::restores(state, &source, &spec, &renamed)?,
        };

        let mut bundle = Bundle::clone(&revision.bundle);
        bundle.prepare_reuse();
        let command = Command::Apply {
            bundle: Arc::new(bundle),
            spec: Arc::new(spec),
            origin: ApplyOrigin::Preview(opening),
        };
        Ok((command, notices))
    }

    /// Returns the revision that wrote a snapshot, or else the current one.
    fn revision_of(&self, snapshot: &VolumeSnapshot) -> &Revision {
        let parent = self.parent;
        let served = parent.served_releases();

        // The snapshot before an update is taken after the update's revision was created.
        let mut points = parent.undo_points().map(|point| point.data);
        let saved = points.find(|data| data.snapshots.values().any(|own| own.id == snapshot.id));
        let has_served = |revision: &&Arc<Revision>| {
            // The log of an old server can continue after the revision that replaces it.
            let has_server = snapshot.replay.as_ref().is_none_or(|replay| {
                let mut services = revision.spec.services.values();
                services.any(|service| service.container.reference() == replay.image)
            });

            revision.at <= snapshot.at
                && has_server
                && served.contains_key(&revision.release.release)
        };

        saved
            .filter(|_| snapshot.replay.is_none())
            .and_then(|data| parent.revisions.get(&data.base))
            .or_else(|| parent.revisions.values().rfind(has_served))
            .filter(|revision| revision.spec.services.contains_key(self.service))
            .unwrap_or(parent.revision())
    }
}

/// Returns a spec with one replica of a service and of all that it needs, without migrations.
fn with_dependencies(all: &DeploymentSpec, name: &ServiceName) -> Result<DeploymentSpec, Error> {
    let chosen = all.services.get(name);
    let chosen = chosen.ok_or_else(|| service_not_found(all, name))?;
    if chosen.kind != ServiceKind::Service || chosen.is_triggered() {
        let message = format!("{name} does not keep running; name a service that does");
        return Err(Error::invalid("service", message));
    }

    let mut needed = all.needed_by(name);
    needed.insert(name);
    for service in needed
        .clone()
        .into_iter()
        .filter_map(|name| all.services.get(name))
    {
        if let NetworkMode::Service(owner) = &service.network_mode {
            needed.insert(owner);
        }
    }
    needed.retain(|name| !all.is_migration_job(name));

    let mut spec = all.clone();
    spec.routes.clear();
    spec.services.retain(|name, _| needed.contains(name));

    for service in spec.services.values_mut() {
        service.set_replicas(1);
        service.pre_start.clear();
        service.verify.clear();
        service.depends_on.retain(|name, _| needed.contains(name));
    }

    let services = || spec.services.values();
    spec.volumes
        .retain(|key, _| services().any(|service| service.volume_keys().any(|own| own == key)));
    spec.networks
        .retain(|name, _| services().any(|service| service.networks.contains_key(name)));
    Ok(spec)
}

/// Returns the snapshots by the Docker names of the copy's volumes, and a notice about each volume.
fn fill_volumes(
    source: &DeploymentSpec,
    copy: &DeploymentSpec,
    snapshots: &BTreeMap<String, VolumeSnapshot>,
) -> (BTreeMap<String, VolumeSnapshot>, Vec<Notice>) {
    let mut renamed = BTreeMap::new();
    let mut notices = Vec::new();

    for (key, volume) in &copy.volumes {
        let Some(snapshot) = snapshots.get(&source.volumes[key].engine_name) else {
            notices.push(Notice::PreviewVolumeEmpty { key: key.clone() });
            continue;
        };

        renamed.insert(volume.engine_name.clone(), snapshot.clone());
        notices.push(Notice::PreviewVolumeFilled {
            key: key.clone(),
            at: snapshot.at,
        });
    }
    (renamed, notices)
}
