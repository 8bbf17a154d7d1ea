//! The data that a change leaves behind, and the variables that it loses. A git source holds such
//! a commit, and `plan` and `apply` print the same warnings.

use std::collections::BTreeSet;

use super::deployment::DeploymentDetail;
use super::status::Status;
use crate::cluster::deployment::Deployment;
use crate::cluster::{ClusterState, precheck};
use crate::error::Error;
use crate::id::ServiceName;
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, Mount, MountSource, ServiceSpec};
use crate::manifest::starter::is_trial_domain;
use crate::volumes::unprotected::replaced_volumes;

/// Returns the warnings about a new spec. None quotes the value of a variable.
pub fn warnings(state: &ClusterState, spec: &DeploymentSpec) -> Vec<String> {
    let Some(running) = state.lasting_deployment(&spec.name) else {
        return Vec::new();
    };
    let mut warnings = BTreeSet::from_iter(replaced_volumes(state, spec));

    let host_data: BTreeSet<String> = spec
        .services
        .values()
        .flat_map(|service| spec.host_data(service))
        .collect();
    for (name, old) in &running.spec().services {
        warnings.extend(of_volumes(state, running.spec(), spec, name));
        warnings.extend(of_unnamed_volumes(running, spec, name));
        warnings.extend(of_absent_files(spec, name, old));
        warnings.extend(of_nested_mounts(running.spec(), spec, name));

        let is_enclosed = |new: &ServiceSpec| !new.ports.is_empty() && spec.is_enclosed(new);
        if old.ports.iter().any(|port| !port.is_local)
            && spec.services.get(name).is_some_and(is_enclosed)
        {
            warnings.insert(format!(
                "the ports of {name} close to other hosts, because its networks are internal"
            ));
        }

        for path in running.spec().host_data(old).difference(&host_data) {
            warnings.insert(format!(
                "{path} is no longer mounted; the data stays on its node"
            ));
        }

        let lost = spec
            .services
            .get(name)
            .map(|new| new.lost_variables(old))
            .unwrap_or_default();
        if !lost.is_empty() && running.has_ever_served() {
            warnings.insert(format!(
                "{name} loses the variables {:.1000}",
                lost.join(", ")
            ));
        }
    }
    warnings.into_iter().collect()
}

/// Returns a warning if variables have lost their values, so that their defaults apply.
pub fn of_defaults(state: &ClusterState, bundle: &Bundle, spec: &DeploymentSpec) -> Option<String> {
    let running = state.lasting_deployment(&spec.name)?;
    let names = bundle
        .reverted_variables(&running.revision().bundle)
        .join(", ");

    (!names.is_empty()).then(|| format!("defaults replace the values of {names:.1000}"))
}

/// Returns the warnings about stored variables that a default or a file takes the place of.
pub(crate) fn of_stored_variables(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Vec<String> {
    let displaced = precheck::displaced_variables(state, bundle, spec);
    let running = state.deployments.get(&spec.name);
    let Some(running) = running.filter(|_| displaced.is_empty() && !bundle.has_placeholders())
    else {
        return displaced;
    };

    let before = running
        .revision()
        .bundle
        .variable_uses()
        .unwrap_or_default();
    let after = bundle.variable_uses().unwrap_or_default();
    let read = before
        .read
        .iter()
        .filter_map(|(name, hash)| hash.as_ref().and(Some(name)));
    let mut unused: BTreeSet<&str> = read
        .chain(before.supplied.keys())
        .map(String::as_str)
        .collect();
    unused.retain(|name| !after.reads(name));

    // These have their own warning.
    for (name, old) in &running.spec().services {
        let lost = spec
            .services
            .get(name)
            .map(|new| new.lost_variables(old))
            .unwrap_or_default();
        unused.retain(|name| !lost.contains(name));
    }

    let names = Vec::from_iter(unused).join(", ");
    let mut warnings = of_new_stand_ins(&running.revision().bundle, bundle);
    if !names.is_empty() {
        warnings.push(format!("the files no longer read the stored {names:.1000}"));
    }
    warnings
}

/// Describes the services that begin to get all stored variables for a file other than `.env`. It
/// has probably been left out of the commit by mistake.
fn of_new_stand_ins(old: &Bundle, new: &Bundle) -> Vec<String> {
    let before = old.variable_uses().unwrap_or_default().stand_ins;
    let after = new.variable_uses().unwrap_or_default().stand_ins;

    new.absent_env_files()
        .into_iter()
        .filter(|(service, _)| after.contains_key(service) && !before.contains_key(service))
        .filter(|(_, files)| !files.contains(".env"))
        .map(|(service, files)| {
            let files = Vec::from_iter(files).join(", ");
            format!("{service} gets all stored variables, because {files:.200} does not exist")
        })
        .collect()
}

/// Describes what a new source would undo, because it has neither the `--compose` and `--profile`
/// of the last deploy, nor an override file that git ignores.
pub(crate) fn of_new_source(running: &Deployment, bundle: &Bundle) -> Vec<String> {
    let mut warnings = Vec::new();

    let before = running.revision().bundle.compose_variants();
    let files = Vec::from_iter(&before ^ &bundle.compose_variants()).join(", ");
    if !files.is_empty() {
        warnings.push(format!(
            "the source and the last deploy read different compose files ({files:.300}); commit \
             those of the deploy, and list them in the variable COMPOSE_FILE"
        ));
    }

    for name in &bundle.inactive {
        if running.spec().services.contains_key(name.as_str()) {
            warnings.push(format!(
                "{name} would be removed, because the variable COMPOSE_PROFILES lacks its profile"
            ));
        }
    }
    warnings
}

/// Describes the migrations that would run on newer data if the branch is reset to `commit`.
pub(crate) fn of_earlier_commit(
    running: &Deployment,
    commit: &str,
    spec: &DeploymentSpec,
) -> Vec<String> {
    let has_successor = running
        .revisions
        .values()
        .filter_map(|revision| revision.bundle.commit())
        .skip_while(|applied| applied.id != commit)
        .last()
        .is_some_and(|latest| latest.id != commit);

    spec.services
        .iter()
        .filter(|(name, _)| has_successor && spec.changes_service(running.spec(), name))
        .filter(|(name, service)| {
            spec.is_migration_job(name) || !service.extras().pre_start.is_empty()
        })
        .map(|(name, _)| {
            format!(
                "the branch went back, so an older migration of {name} would run on newer data; \
                 `jaco rollback` skips it"
            )
        })
        .collect()
}

/// Describes the files of the project that a service reads, and that are no longer there.
fn of_absent_files(new: &DeploymentSpec, name: &ServiceName, old: &ServiceSpec) -> Vec<String> {
    let is_volume = |mount: &Mount| matches!(mount.source, MountSource::Volume { .. });
    let was_file = |path: &str| {
        old.container
            .mounts
            .iter()
            .any(|mount| mount.target == path && !is_volume(mount))
    };

    new.services
        .get(name)
        .into_iter()
        .flat_map(|service| &service.container.mounts)
        .filter(|mount| mount.read_only && is_volume(mount) && was_file(&mount.target))
        .map(|mount| {
            format!(
                "{name} gets a volume in place of its files at {}",
                mount.target
            )
        })
        .collect()
}

/// Describes the volumes of a service that it, or a service of another name, no longer finds at
/// their paths.
fn of_volumes(
    state: &ClusterState,
    old: &DeploymentSpec,
    new: &DeploymentSpec,
    name: &ServiceName,
) -> Vec<String> {
    let exists = |volume: &str| state.holders(&old.name, volume).next().is_some();
    let kept = new.services.get(name);
    let mounted: BTreeSet<(&str, &str)> = match kept {
        Some(service) => named_volumes(new, service).collect(),
        None => new
            .services
            .values()
            .flat_map(|service| named_volumes(new, service))
            .collect(),
    };

    let before = &old.services[name];
    let is_left = |&(target, volume): &(&str, &str)| {
        let is_written = before
            .container
            .mounts
            .iter()
            .any(|mount| mount.target == target && !mount.read_only);
        if kept.is_none() {
            return exists(volume) && mounted.iter().all(|(_, other)| *other != volume);
        }

        // `replaced_volumes` has a better warning for a new volume at the same path.
        let is_new = |other: &str| {
            !exists(other)
                && new
                    .volumes
                    .values()
                    .any(|own| own.engine_name == other && !own.external)
        };
        exists(volume)
            && is_written
            && !mounted
                .iter()
                .any(|(path, other)| *path == target && (*other == volume || is_new(other)))
    };

    named_volumes(old, before)
        .filter(|(target, _)| !before.disposable.contains(*target))
        .filter(is_left)
        .map(|(target, volume)| {
            format!("{name} no longer has its data at {target}; it stays in {volume}")
        })
        .collect()
}

/// Describes the new writable mounts inside a volume, which hide the files below them.
fn of_nested_mounts(old: &DeploymentSpec, new: &DeploymentSpec, name: &ServiceName) -> Vec<String> {
    let before = &old.services[name];
    let hidden = |mount: &Mount| {
        let path = &mount.target;
        let (_, volume) = named_volumes(old, before)
            .find(|(outer, _)| path.starts_with(&format!("{}/", outer.trim_end_matches('/'))))?;
        Some(format!(
            "the new mount at {path} hides what {name} has there in {volume}"
        ))
    };

    new.services
        .get(name)
        .into_iter()
        .flat_map(|service| &service.container.mounts)
        .filter(|mount| !mount.read_only)
        .filter(|mount| {
            before
                .container
                .mounts
                .iter()
                .all(|old| old.target != mount.target)
        })
        .filter_map(hidden)
        .collect()
}

/// Describes the volumes without a name whose service is removed, or that another mount hides.
fn of_unnamed_volumes(
    running: &Deployment,
    new: &DeploymentSpec,
    name: &ServiceName,
) -> Vec<String> {
    let old = &running.spec().services[name];
    let source_at = |service: &ServiceSpec, path: &str| {
        let mount = service
            .container
            .mounts
            .iter()
            .find(|mount| mount.target == path);
        mount.map(|mount| mount.source.clone())
    };

    running
        .replicas_of(name)
        .flat_map(|replica| &replica.observed.volumes)
        .filter(|path| old.keeps(path))
        .filter(|path| {
            new.services
                .get(name)
                .is_none_or(|new| source_at(new, path) != source_at(old, path))
        })
        .map(|path| format!("{name} no longer has the data of its unnamed volume at {path}"))
        .collect()
}

/// Returns the path and the Docker name of each named volume.
fn named_volumes<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    service
        .container
        .mounts
        .iter()
        .filter_map(|mount| match &mount.source {
            MountSource::Volume { key, .. } => Some((
                mount.target.as_str(),
                spec.volumes.get(key)?.engine_name.as_str(),
            )),
            _ => None,
        })
}

/// Checks that a project with a generated `jaco.yaml` may replace the deployment of its name, and
/// returns a notice about that. A pipeline that generates the file in every run passes.
///
/// # Errors
///
/// `validation_failed` if the project lacks a service of the deployment, or all of its domains.
pub fn check_takeover(
    existing: &DeploymentDetail,
    status: &Status,
    spec: &DeploymentSpec,
) -> Result<String, Error> {
    let name = &spec.name;
    let advice = "run `jaco init`, and check `deployment:` in the jaco.yaml that it writes";
    let lacks = |kind: &str, item: &str| {
        let message = format!(
            "a deployment \"{name}\" exists, and this project lacks its {kind} \"{item}\"; {advice}"
        );
        Error::invalid("deployment", message)
    };

    let mut services = existing.services.iter().map(|row| &row.service);
    if let Some(service) = services.find(|service| !spec.services.contains_key(*service)) {
        return Err(lacks("service", service.as_str()));
    }

    // A trial domain can differ between two runs of the same command.
    let domains: BTreeSet<&str> = status
        .routes
        .iter()
        .map(|route| route.domain.as_str())
        .filter(|domain| !is_trial_domain(domain))
        .collect();
    if let Some(domain) = domains.first()
        && !spec
            .routes
            .iter()
            .any(|route| domains.contains(route.domain.as_str()))
    {
        return Err(lacks("domain", domain));
    }

    Ok(format!(
        "a deployment \"{name}\" exists; if it belongs to another project, {advice}"
    ))
}
