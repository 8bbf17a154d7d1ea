//! Completes a bundle so that its relative binds behave as the folders of one project do.
//!
//! Each bind is its own volume or copy, because Docker before version 26 cannot mount a part of a
//! volume. If one service mounts `./data:/data` and another `./data/tv:/tv`, the first therefore
//! also gets `./data/tv:/data/tv`. Both then see the same files, and run on the same node.

use std::collections::BTreeSet;

use super::{compose_origin, continuity};
use crate::cluster::queries::host_data;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::VolumeSource;
use crate::error::Error;
use crate::manifest::bind_facts::{BindOwners, LastingBinds};
use crate::manifest::bind_list::BindMount;
use crate::manifest::bind_mounts;
use crate::manifest::bundle::{Bundle, parse};
use crate::manifest::data_volumes::KnownVolumes;
use crate::manifest::spec::{DeploymentSpec, MountSource, ServiceSpec, VolumeSpec};
use crate::notice::Notice;
use crate::shell::Suggestion;

/// Maximum number of mounts that nested binds add to a deployment.
const MAX_NESTED_MOUNTS: usize = 1_000;

/// Adds the mounts of nested binds, and records what the cluster has of the deployment's volumes.
/// Returns a notice for each folder whose files stay behind, or may.
///
/// # Errors
///
/// `validation_failed` if a new mount would hide existing data, or take its place.
pub fn arrange(
    state: &ClusterState,
    bundle: &mut Bundle,
    spec: &mut DeploymentSpec,
) -> Result<Vec<Notice>, Error> {
    compose_origin::restore(state, bundle, spec)?;

    let mut mounts = bind_mounts::list(bundle, spec);
    continuity::check(state, bundle, spec, &mounts)?;
    continuity::check_links(state, bundle, spec, &mounts)?;

    let nested = nested_mounts(state, spec, &mounts)?;
    if !nested.is_empty() {
        bind_mounts::add(bundle, &nested);
        *spec = parse(bundle)?;
        mounts.extend(nested);
    }
    continuity::check_overlaps(state, bundle, spec, &mounts)?;

    let known = known_volumes(state, bundle, spec, &mounts);
    if known != bundle.facts.known_volumes {
        bundle.facts.known_volumes = known;
        *spec = parse(bundle)?;
    }

    let mut packed = mounts.iter().filter(|mount| mount.is_packed);
    if let Some(BindMount { path, .. }) =
        packed.find(|mount| spec.volumes.contains_key(&mount.path))
    {
        let message = format!(
            "bind {path} is too large to fill a volume, and a service writes to it; set \
             `binds: {{{path}: data}}` in jaco.yaml"
        );
        return Err(Error::invalid("volumes", message));
    }

    compose_origin::keep_hosts(state, bundle, spec);
    bundle.facts.lasting_binds = lasting(bundle, spec, &mounts);
    Ok([
        notices(state, bundle, spec),
        changed_ties(state, spec),
        ignored_edits(state, bundle, spec),
    ]
    .concat())
}

/// Returns the names and scopes of the existing volumes, which new files do not change. The files
/// of a backup bring their own, for a cluster that lacks the volumes.
fn known_volumes(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
    mounts: &[BindMount],
) -> KnownVolumes {
    let name = &spec.name;
    let earlier = state
        .deployments
        .get(name)
        .cloned()
        .or_else(|| state.deleted(name).ok());
    let earlier = earlier.as_ref().map(|deployment| deployment.spec());
    let mut known = bundle.facts.known_volumes.clone();

    for mount in mounts {
        // An import before the first deploy has the default name, and no key.
        let imported = VolumeSpec::of(name.as_str(), &mount.path).engine_name;
        if state
            .volume(name, &imported)
            .is_some_and(|volume| volume.key == imported)
        {
            known.names.insert(mount.path.clone(), imported);
        }
    }
    for (volume, record) in state
        .managed_volumes(name)
        .filter(|(_, record)| record.source != VolumeSource::Named)
    {
        // Adding `:ro` everywhere frees a bind from its volume.
        let is_freed = record.source == VolumeSource::Bind
            && !spec.volumes.contains_key(&record.key)
            && !earlier.is_some_and(|earlier| is_only_read(earlier, &record.key));
        if is_freed {
            known.names.remove(&record.key);
        } else {
            known.names.insert(record.key.clone(), volume.to_owned());
        }
    }

    for (service, new) in &spec.services {
        let holders = spec
            .local_volumes(new)
            .map(|volume| state.holders(name, volume).count());
        let holders = holders
            .chain(
                spec.host_data(new)
                    .iter()
                    .map(|path| host_data::holders(state, name, path).len()),
            )
            .max()
            .unwrap_or_default();
        let is_per_node = match earlier.and_then(|earlier| earlier.services.get(service)) {
            Some(old) => !old.shares_volumes && holders > 0,
            None => holders > 1 && !new.has_unnamed_volume(),
        };
        known.per_node.extend(is_per_node.then(|| service.clone()));
    }
    known
}

/// Returns true if services mount a volume, and all of them with `:ro`.
fn is_only_read(spec: &DeploymentSpec, key: &str) -> bool {
    let mounts = spec.services.values().flat_map(ServiceSpec::volume_mounts);

    spec.volumes.contains_key(key)
        && mounts
            .filter(|mount| mount.key == key)
            .all(|mount| mount.read_only)
}

/// Returns a notice for each service that only its writable binds begin to tie to a node, and for
/// each bind that stops doing so.
fn changed_ties(state: &ClusterState, spec: &DeploymentSpec) -> Vec<Notice> {
    let running = state
        .lasting_deployment(&spec.name)
        .map(|deployment| deployment.spec());
    let mut notices = Vec::new();

    for (name, service) in &spec.services {
        let old = running.and_then(|running| running.services.get(name));
        let is_new = |path: &str| old.is_none_or(|old| old.volume_keys().all(|key| key != path));
        let has_other_data = service.volume_keys().count() > service.bind_volumes.len()
            || !spec.host_data(service).is_empty();

        let written = service
            .volume_mounts()
            .filter(|mount| !mount.read_only && is_new(mount.key));
        let paths = Vec::from_iter(written.map(|mount| mount.key));
        if !has_other_data && !paths.is_empty() && !service.spans_nodes() && spec.name.is_ordinary()
        {
            notices.push(Notice::TiedByBind {
                name: name.clone(),
                paths: paths.join(" and "),
            });
        }
    }

    for (path, _) in running
        .iter()
        .flat_map(|running| &running.volumes)
        .filter(|(path, _)| is_freed(running.map(AsRef::as_ref), spec, path))
    {
        let remove = Suggestion::new("jaco volume remove").arg(format!("{}/{path}", spec.name));
        notices.push(Notice::BindFreed {
            path: path.clone(),
            remove,
        });
    }
    notices
}

/// Returns true if a bind had a volume, and a service that mounted it now gets a copy there.
pub(crate) fn is_freed(
    running: Option<&DeploymentSpec>,
    spec: &DeploymentSpec,
    path: &str,
) -> bool {
    let users = running
        .into_iter()
        .flat_map(|running| running.mounting(path));

    !spec.volumes.contains_key(path)
        && users.into_iter().any(|(name, old)| {
            let new = spec
                .services
                .get(name)
                .into_iter()
                .flat_map(|new| &new.container.mounts);
            new.into_iter().any(|mount| {
                matches!(mount.source, MountSource::Files(_))
                    && old
                        .bind_volumes
                        .get(&mount.target)
                        .is_some_and(|key| key == path)
            })
        })
}

/// Returns the path of `inner` from `outer`, if it is below it.
pub(crate) fn below<'a>(inner: &'a str, outer: &str) -> Option<&'a str> {
    inner.strip_prefix(outer)?.strip_prefix('/')
}

fn nested_mounts(
    state: &ClusterState,
    spec: &DeploymentSpec,
    mounts: &[BindMount],
) -> Result<Vec<BindMount>, Error> {
    let current = state
        .deployments
        .get(&spec.name)
        .map(|deployment| deployment.revision());
    let before = current
        .map(|revision| bind_mounts::list(&revision.bundle, &revision.spec))
        .unwrap_or_default();
    let written = written_paths(mounts);

    // The data of an inner bind stays in its folder when its own service is removed.
    let mut known = BTreeSet::new();
    let folders: Vec<&BindMount> = mounts
        .iter()
        .chain(before.iter().filter(|mount| mount.is_data()))
        .filter(|mount| !mount.is_file && known.insert(&mount.path))
        .collect();

    let mut added = Vec::new();
    // A read-only copy of the entire project is source code, which must not follow the database.
    for outer in mounts
        .iter()
        .filter(|mount| mount.is_data() || !mount.read_only || !mount.path.ends_with('.'))
    {
        for inner in &folders {
            let Some(rest) = below(&inner.path, &outer.path) else {
                continue;
            };
            let target = format!("{}/{rest}", outer.target);
            let own = &spec.services[&outer.service].container.mounts;

            if own.iter().all(|mount| mount.target != target)
                && (inner.is_data()
                    || written.contains(&outer.path)
                    || written.contains(&inner.path))
                && may_nest(state, spec, &before, outer, inner)?
                && added.iter().all(|other: &BindMount| {
                    other.service != outer.service || other.target != target
                })
            {
                added.push(BindMount {
                    service: outer.service.clone(),
                    target,
                    read_only: outer.read_only,
                    ..(*inner).clone()
                });
            }
            if added.len() > MAX_NESTED_MOUNTS {
                let message = format!("nested binds need more than {MAX_NESTED_MOUNTS} mounts");
                return Err(Error::invalid("volumes", message));
            }
        }
    }
    Ok(added)
}

/// Returns false if `outer` has its own files in the place of `inner`, which a mount would hide.
fn may_nest(
    state: &ClusterState,
    spec: &DeploymentSpec,
    before: &[BindMount],
    outer: &BindMount,
    inner: &BindMount,
) -> Result<bool, Error> {
    let mounts_of =
        |bind: &BindMount| Vec::from_iter(before.iter().filter(|old| old.path == bind.path));
    let outers = mounts_of(outer);
    let inners = mounts_of(inner);

    // Earlier versions kept them apart.
    if !outers.is_empty() && !inners.is_empty() {
        return Ok(outers
            .iter()
            .any(|outer| inners.iter().any(|inner| contains(outer, inner))));
    }
    if !is_held(state, spec, outer) || is_held(state, spec, inner) {
        return Ok(true);
    }
    if !inner.is_data() {
        return Ok(outers.is_empty());
    }

    let message = format!(
        "bind {} would start empty, although it is in {1}, which has data; mount {1} instead",
        inner.path, outer.path
    );
    Err(Error::invalid("volumes", message))
}

/// Returns true if a container has one mount inside the other.
fn contains(outer: &BindMount, inner: &BindMount) -> bool {
    inner.service == outer.service && below(&inner.target, &outer.target).is_some()
}

fn is_held(state: &ClusterState, spec: &DeploymentSpec, bind: &BindMount) -> bool {
    continuity::has_data(state, spec, &bind.path)
}

fn written_paths(mounts: &[BindMount]) -> BTreeSet<&String> {
    mounts
        .iter()
        .filter(|mount| !mount.read_only)
        .map(|mount| &mount.path)
        .collect()
}

/// Returns the binds with files that need a Docker volume. The others stay in the node's memory.
fn lasting(bundle: &Bundle, spec: &DeploymentSpec, mounts: &[BindMount]) -> LastingBinds {
    let owners = &bundle.facts.bind_owners;
    let mut lasting = LastingBinds::new();

    for copy in mounts
        .iter()
        .filter(|mount| !mount.is_data() && !mount.is_packed)
    {
        if spec.volumes.contains_key(&copy.path)
            || owners
                .get(&copy.path)
                .is_some_and(|owners| needs_owners(bundle, spec, copy, owners))
            || mounts.iter().any(|inner| contains(copy, inner))
        {
            lasting
                .entry(copy.service.clone())
                .or_default()
                .insert(copy.target.clone(), copy.path.clone());
        }
    }
    lasting
}

/// Returns true for a copy with private files of a user other than root, such as the key of a
/// database. In the node's memory, all files belong to root.
fn needs_owners(
    bundle: &Bundle,
    spec: &DeploymentSpec,
    copy: &BindMount,
    owners: &BindOwners,
) -> bool {
    // Without its capabilities, root can read only its own files.
    let container = &spec.services[&copy.service].container;
    if container.user.is_none() && !container.cap_drop.is_empty() {
        return false;
    }

    bundle
        .files
        .get(&copy.source)
        .into_iter()
        .flatten()
        .any(|file| {
            let owner = owners
                .files
                .get(&file.path)
                .copied()
                .unwrap_or(owners.root.owner());
            file.mode & 0o004 == 0 && owner != (0, 0)
        })
}

fn notices(state: &ClusterState, bundle: &Bundle, spec: &DeploymentSpec) -> Vec<Notice> {
    bundle
        .facts
        .bind_owners
        .iter()
        .filter(|(_, owners)| owners.has_files)
        .filter_map(|(path, _)| empty_start(state, spec, path))
        .collect()
}

/// Returns a warning if the folder at `path`, which has files, becomes a new volume.
pub(crate) fn empty_start(
    state: &ClusterState,
    spec: &DeploymentSpec,
    path: &str,
) -> Option<Notice> {
    let name = &spec.name;
    let is_empty = spec.volumes.contains_key(path) && !spec.has_project_files(path);

    (is_empty && !continuity::has_data(state, spec, path)).then(|| Notice::EmptyDataFolder {
        path: path.to_string(),
        import: Suggestion::new("jaco volume import")
            .arg(format!("{name}/{path}"))
            .arg(path),
    })
}

/// Returns a notice for each data folder that has changed in the project since the last revision.
fn ignored_edits(state: &ClusterState, bundle: &Bundle, spec: &DeploymentSpec) -> Vec<Notice> {
    let Some(deployment) = state.deployments.get(&spec.name) else {
        return Vec::new();
    };
    let before = &deployment.revision().bundle.facts.bind_owners;

    bundle
        .facts
        .bind_owners
        .iter()
        .filter(|(path, _)| {
            spec.volumes.contains_key(*path)
                && deployment.spec().volumes.contains_key(*path)
                && !spec.has_project_files(path)
        })
        .filter_map(|(path, now)| {
            let newest = before.get(path)?.times.values().max().copied();
            let newer = now.times.iter().filter(|(_, time)| Some(**time) > newest);
            let files = Vec::from_iter(newer.map(|(path, _)| path.as_str())).join(", ");

            (!files.is_empty()).then(|| Notice::EditsNotCopied {
                path: path.to_string(),
                files: files.to_string(),
            })
        })
        .collect()
}
