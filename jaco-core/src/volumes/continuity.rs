//! Refuses an edit of the files that docker compose would follow without a loss, and JACO cannot.
//!
//! Under docker compose, `./data`, `./data/db` and `/srv/shop/data` lead to the same files. Here
//! the data is in the volume of the path that was mounted first. Any other path leads to an empty
//! volume, or to the project's folder, which has had no writes since it was copied.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;

use crate::error::Error;
use crate::manifest::bind_list::BindMount;
use crate::manifest::bind_mounts;
use crate::manifest::bundle::Bundle;
use crate::manifest::paths::file_name;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::storage::is_inside;
use crate::shell::Suggestion;

/// Checks new files, whose binds are `mounts`, against the current revision, or the last one of a
/// deleted deployment.
pub(super) fn check(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
    mounts: &[BindMount],
) -> Result<(), Error> {
    let Some(running) = state.lasting_deployment(&spec.name) else {
        return state.deleted(&spec.name).map_or(Ok(()), |deleted| {
            check_successors(state, &deleted, bundle, spec, mounts)
        });
    };
    let origin = bundle.facts.compose_origin.clone().unwrap_or_default();
    check_originals(state, running, spec, &origin.originals)?;

    // docker compose leaves the services of other profiles running.
    if let Some(name) = origin.hostnames.keys().find(|name| {
        bundle.inactive.contains(name.as_str())
            && running
                .replicas_of(name)
                .any(|replica| replica.is_serving())
    }) {
        let message = format!(
            "{name} runs, and would be removed because its profile is off; pass its --profile or \
             set COMPOSE_PROFILES, or first run `jaco stop {}/{name}`",
            spec.name
        );
        return Err(Error::invalid("profiles", message));
    }

    check_successors(state, running, bundle, spec, mounts)
}

/// Checks that no new bind takes the place of a bind with data.
fn check_successors(
    state: &ClusterState,
    earlier: &Deployment,
    bundle: &Bundle,
    spec: &DeploymentSpec,
    mounts: &[BindMount],
) -> Result<(), Error> {
    let before = &earlier.revision().bundle;
    let origins =
        [before, bundle].map(|bundle| bundle.facts.compose_origin.clone().unwrap_or_default());

    for old in &bind_mounts::list(before, earlier.spec()) {
        if bundle.binds.contains_key(&old.path) || !has_data(state, earlier.spec(), &old.path) {
            continue;
        }

        // The project still has such a bind's files as they were at the move, under any name.
        let was_moved_in = origins
            .iter()
            .any(|origin| origin.originals.contains_key(&old.path));
        let successor = mounts.iter().find(|new| {
            (is_inside(&new.path, &old.path)
                || has_other_parent(old, new)
                || was_moved_in && may_replace(spec, old, new))
                && !before.binds.contains_key(&new.path)
                && !has_data(state, spec, &new.path)
        });
        if let Some(new) = successor {
            return Err(lacks_writes(spec, &new.path, &old.path));
        }
    }
    Ok(())
}

/// Checks that no bind starts to show the project's files where an overlapping bind has data.
/// `mounts` include those of nested binds.
pub(super) fn check_overlaps(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
    mounts: &[BindMount],
) -> Result<(), Error> {
    let Some(running) = state.lasting_deployment(&spec.name) else {
        return Ok(());
    };
    let current = &running.revision().bundle;

    for old in bind_mounts::list(current, running.spec()) {
        if !has_data(state, running.spec(), &old.path) {
            continue;
        }
        let is_kept = bundle.binds.contains_key(&old.path);

        for new in mounts.iter().filter(|new| new.path != old.path) {
            let is_added = !current.binds.contains_key(&new.path);
            let is_stale = if is_inside(&old.path, &new.path) {
                let target = format!("{}{}", new.target, &old.path[new.path.len()..]);
                let own = &spec.services[&new.service].container.mounts;
                let had_data = new.service == old.service && target == old.target;

                (had_data || is_added) && own.iter().all(|mount| mount.target != target)
            } else {
                is_added
                    && is_inside(&new.path, &old.path)
                    && !is_setting_in_project(new, &old)
                    && !has_data(state, spec, &new.path)
            };

            if is_stale && is_kept && !new.is_data() {
                return Err(stale_copy(new, &old.path));
            } else if is_stale {
                return Err(lacks_writes(spec, &new.path, &old.path));
            }
        }
    }
    Ok(())
}

/// Checks that no two binds start to reach the same writable files under different paths.
pub(super) fn check_links(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
    mounts: &[BindMount],
) -> Result<(), Error> {
    let running = state.lasting_deployment(&spec.name);
    let is_new = |path: &str| {
        running.is_none_or(|running| !running.revision().bundle.binds.contains_key(path))
    };
    let mut writable: BTreeMap<&str, bool> = BTreeMap::new();
    for mount in mounts {
        *writable.entry(mount.path.as_str()).or_default() |= !mount.read_only;
    }

    for (path, owners) in &bundle.facts.bind_owners {
        for other in &owners.leads_into {
            let pair = [path.as_str(), other.as_str()];
            let is_written = matches!(
                pair.map(|bind| writable.get(bind).copied()),
                [Some(true), Some(_)] | [Some(_), Some(true)]
            );

            if is_written && (is_new(path) || is_new(other)) {
                let message = format!(
                    "{path} leads into {other}, but each would get its own files; write both \
                     paths in the same way and without symbolic links, or make both `:ro`"
                );
                return Err(Error::invalid("volumes", message));
            }
        }
    }
    Ok(())
}

/// Returns true for a read-only file, such as `./nginx.conf`, next to a mount of the project.
fn is_setting_in_project(bind: &BindMount, outer: &BindMount) -> bool {
    bind.is_file && bind.read_only && !outer.is_data() && outer.path.ends_with('.')
}

fn stale_copy(copy: &BindMount, data: &str) -> Error {
    let BindMount { path, service, .. } = copy;
    let message = format!(
        "{path} of {service} would lack the writes to {data}, which are in a volume of the \
         cluster; mount {data} instead, or accept that with `binds: {{{path}: config}}` in \
         jaco.yaml"
    );
    Error::invalid("volumes", message)
}

/// Checks that no new path of the host or external volume is the original of moved data.
fn check_originals(
    state: &ClusterState,
    running: &Deployment,
    spec: &DeploymentSpec,
    originals: &BTreeMap<String, String>,
) -> Result<(), Error> {
    let added = &host_paths(spec) - &host_paths(running.spec());

    for (key, original) in originals {
        if has_data(state, running.spec(), key)
            && let Some(path) = added.iter().find(|path| is_inside(path, original))
        {
            return Err(lacks_writes(spec, path, key));
        }
    }
    Ok(())
}

fn host_paths(spec: &DeploymentSpec) -> BTreeSet<String> {
    spec.services
        .values()
        .flat_map(|service| spec.host_mounts(service))
        .map(|(path, _)| path)
        .collect()
}

/// Returns true if only the folders above a bind have changed, as when the folder of an included
/// file is renamed. Under docker compose, the data moves with that folder.
fn has_other_parent(old: &BindMount, new: &BindMount) -> bool {
    new.service == old.service
        && new.target == old.target
        && file_name(&new.path) == file_name(&old.path)
}

/// Returns true if a new bind may have the old files of another. A parent folder shows its data.
fn may_replace(spec: &DeploymentSpec, old: &BindMount, new: &BindMount) -> bool {
    (new.service == old.service || !spec.services.contains_key(&old.service))
        && (new.target == old.target || !new.read_only)
        && !is_inside(&old.path, &new.path)
}

/// Returns true if a node has the volume with this key.
pub(super) fn has_data(state: &ClusterState, spec: &DeploymentSpec, key: &str) -> bool {
    let declared = spec
        .volumes
        .get(key)
        .map(|volume| volume.engine_name.as_str());

    state.managed_volumes(&spec.name).any(|(name, volume)| {
        volume.home().is_some() && (Some(name) == declared || volume.key == key)
    })
}

fn lacks_writes(spec: &DeploymentSpec, new: &str, old: &str) -> Error {
    let message = format!(
        "{new} lacks the writes to {old}, which are in a volume of the cluster; keep the former \
         mount, or else save the current files with `jaco cp`, put them into {new}, stop the \
         service, and run {}",
        Suggestion::new("jaco volume remove").arg(format!("{}/{old}", spec.name))
    );
    Error::invalid("volumes", message)
}
