//! Rules for commands that change a deployment or access its containers.

use std::collections::BTreeSet;

use super::images::{self, HexNames};
use super::kept::{self, KeptSpecs};
use super::{domains, open_routes, shared_names, size, variables};
use crate::access::{Rights, host_rights as host};
use crate::cluster::command::Command;
use crate::cluster::deployment::Deployment;
use crate::cluster::files;
use crate::cluster::queries::bind_kinds::check_bind_kinds;
use crate::cluster::state::ClusterState;
use crate::deployments::postgres;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, FileKind, ServiceSpec};
use crate::shell::Suggestion;
use crate::volumes::rules::data;

/// Maximum number of published ports across all deployments. Every node listens on each of them,
/// which takes them out of the roughly 28,000 ports that Linux has for outgoing connections.
pub const MAX_CLUSTER_PORTS: usize = 5_000;

/// Maximum number of networks for a token that is limited to some deployments. The cluster has 256
/// subnets for all networks.
const MAX_LIMITED_NETWORKS: usize = 32;

pub(super) fn check(state: &ClusterState, rights: &Rights, command: &Command) -> Result<(), Error> {
    let find = |name: &DeploymentName| state.deployments.get(name);

    match command {
        Command::Apply { bundle, spec, .. } => {
            size::check_size(bundle, spec)?;
            check_revision(state, spec, rights)?;
            images::check(state, bundle, spec, rights, HexNames::Compared)?;
            variables::check_apply(state, bundle, spec)?;
            check_store(state, spec)
        }
        Command::Scale {
            deployment,
            service,
            replicas,
        } if let Some(found) = find(deployment) => {
            let spec = found.spec();
            check_copied_volumes(spec, service, *replicas)?;
            data::check_writers(state, found, service, *replicas)?;
            check_host(state, rights, spec, spec.services.keys())
        }
        Command::Restart {
            deployment,
            service,
            ..
        } if let Some(found) = find(deployment) => check_restartable(found, service.as_ref()),
        Command::OneOff {
            deployment,
            service,
            ..
        }
        | Command::RunNow {
            deployment,
            service,
        } if let Some(found) = find(deployment) => {
            check_host(state, rights, found.spec(), [service])
        }
        Command::Exec {
            deployment,
            replica,
            ..
        } if !rights.allow_host
            && let Some(found) = find(deployment)
            && let Some(replica) = found.replicas.get(replica) =>
        {
            host::check_replica(state, found, replica)
        }
        Command::ImagePush { image, .. } => images::check_push(state, rights, image),
        Command::AdoptVolume(id) => {
            data::check_adoption(state, &id.deployment, &id.volume, &id.node)
        }
        Command::SetVariables { basis, .. } => {
            variables::check_change(state, rights, &basis.deployment)
        }
        Command::AddSource {
            deployment, source, ..
        } => variables::check_source(state, deployment, source),
        _ => Ok(()),
    }
}

fn check_host<'a>(
    state: &ClusterState,
    rights: &Rights,
    spec: &DeploymentSpec,
    services: impl IntoIterator<Item = &'a ServiceName>,
) -> Result<(), Error> {
    if rights.allow_host {
        return Ok(());
    }
    host::check(state, spec, services)
}

/// Rejects a scale that would split a volume with a standby copy over several nodes.
fn check_copied_volumes(
    spec: &DeploymentSpec,
    name: &ServiceName,
    replicas: u32,
) -> Result<(), Error> {
    let Some(service) = spec.services.get(name) else {
        return Ok(());
    };
    let scaled = ServiceSpec {
        replicas,
        ..service.clone()
    };
    if replicas > 1 && service.volume_keys().any(|key| spec.is_synchronous(key)) {
        let message = format!("{name} has `standby: sync`, which needs a single replica");
        return Err(Error::invalid("replicas", message));
    }
    if replicas <= service.replicas || !spec.splits_volumes(&scaled) {
        return Ok(());
    }

    let has_standby = |key: &&str| {
        let policy = spec.policy(key);
        policy.is_some_and(|policy| policy.standby.is_some() && !policy.is_standby_implied)
    };
    let Some(key) = service.volume_keys().find(has_standby) else {
        return Ok(());
    };

    let message = format!(
        "each replica of {name} would get its own volume \"{key}\", which ends its standby copy; \
         set `volumes: shared` for {name} in jaco.yaml, and apply it first"
    );
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "replicas"))
}

/// Rejects `backup.on_update` without a store, since every migration would fail.
fn check_store(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let mut backups = spec
        .volumes
        .keys()
        .filter_map(|key| spec.policy(key)?.backup.as_ref());
    if backups.any(|backup| backup.on_update == Some(true)) {
        state.volume_copies.require_store()?;
    }

    Ok(())
}

/// Rejects a restart that would leave nothing running. `service` is `None` for all.
pub(super) fn check_restartable(
    deployment: &Deployment,
    service: Option<&ServiceName>,
) -> Result<(), Error> {
    let name = &deployment.name;
    let (target, is_stopped) = match service {
        Some(service) => {
            check_unscheduled(deployment.spec(), service)?;
            (format!("{name}/{service}"), deployment.is_stopped(service))
        }
        None => (name.to_string(), deployment.is_all_stopped()),
    };

    if is_stopped {
        let start = Suggestion::new("jaco start").arg(&target);
        return Err(
            Error::invalid("service", format!("{target} is stopped; run {start}"))
                .of_kind(ErrorKind::ServiceStopped),
        );
    }
    Ok(())
}

/// Rejects the restart of a scheduled service, which has no replicas.
fn check_unscheduled(spec: &DeploymentSpec, name: &ServiceName) -> Result<(), Error> {
    let service = spec.services.get(name);
    if service.is_none_or(|service| !service.is_triggered()) {
        return Ok(());
    }

    let message = format!(
        "{name} runs on a schedule or by hand; start a run with `jaco run --now {}/{name}`",
        spec.name
    );
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "service"))
}

/// Checks a spec that a caller with these rights is about to deploy.
///
/// # Errors
///
/// `permission_denied`, or `validation_failed` if it exceeds [`MAX_CLUSTER_PORTS`].
pub fn check_revision(
    state: &ClusterState,
    spec: &DeploymentSpec,
    rights: &Rights,
) -> Result<(), Error> {
    check_host(state, rights, spec, spec.services.keys())?;
    if rights.deployments.is_some() {
        check_limited(state, spec, rights)?;
    }
    data::check_revision(state, spec)?;
    check_port_count(state, spec)
}

/// Checks the rules for a token that is limited to some deployments.
fn check_limited(
    state: &ClusterState,
    spec: &DeploymentSpec,
    rights: &Rights,
) -> Result<(), Error> {
    check_network_count(state, spec)?;

    let current = current_spec(state, &spec.name);
    let kept = KeptSpecs::of(state, &spec.name, rights);
    // The other rules were checked for the parent of a preview.
    if spec.name.is_preview() {
        return domains::check_preview(state, spec, &kept);
    }

    check_shared_networks(state, spec)?;
    shared_names::check(state, spec, &kept)?;
    domains::check(state, spec, current, rights, &kept)?;
    kept::check(state, spec, rights, &kept)?;
    check_configs(state, spec)?;
    check_login_secrets(state, spec)?;
    check_preview_logins(state, spec)
}

/// Checks the binds, routes, images and variables of an apply whose images have been pinned.
///
/// # Errors
///
/// `permission_denied` for an image of another deployment, or for variables whose authors lack the
/// host access of `spec`.
pub fn check_inputs(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
    rights: &Rights,
) -> Result<(), Error> {
    if let Some(running) = state.lasting_deployment(&spec.name) {
        check_bind_kinds(running, bundle)?;
        postgres::check(running, spec)?;
    }
    open_routes::check(state, bundle, spec)?;
    images::check(state, bundle, spec, rights, HexNames::Refused)?;
    variables::check_apply(state, bundle, spec)
}

/// Rejects joining a shared network, which would give access to services of other deployments.
fn check_shared_networks(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let current = current_spec(state, &spec.name);
    let mut shared = spec.networks.keys().filter(|network| network.is_shared());
    let new = shared.find(|network| current.is_none_or(|it| !it.networks.contains_key(*network)));
    let Some(network) = new else {
        return Ok(());
    };
    let network = network.as_str().trim_start_matches('@');
    let message = format!(
        "\"{}\" is not on the shared network \"{network}\" yet: only a token for all deployments \
         can add it",
        spec.name
    );
    Err(Error::new(ErrorCode::PermissionDenied, message)
        .with("right", "deploy, all deployments")
        .with("network", network))
}

/// Rejects a cluster config that the current revision lacks, as for a secret. It may
/// be another team's, or an admin may have withdrawn it.
fn check_configs(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let granted: BTreeSet<(FileKind, &str)> = current_spec(state, &spec.name)
        .into_iter()
        .flat_map(files::mounted)
        .collect();

    let is_new = |file: &(FileKind, &str)| file.0 == FileKind::Config && !granted.contains(file);
    let Some((_, name)) = files::mounted(spec).find(is_new) else {
        return Ok(());
    };

    let message = format!(
        "\"{}\" did not use the cluster config \"{name}\" before; granting it requires a token for \
         all deployments",
        spec.name
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy, all deployments"))
}

/// Rejects mounting a secret that the deployment had only for `basic_auth`. Its users may also open
/// the routes of other deployments.
fn check_login_secrets(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let Some(current) = state
        .deployments
        .get(&spec.name)
        .map(|deployment| deployment.spec())
    else {
        return Ok(());
    };
    let mounted: BTreeSet<(FileKind, &str)> = files::mounted(current).collect();
    let used: BTreeSet<(FileKind, &str)> = files::used(current).collect();

    let is_for_logins = |file: &(FileKind, &str)| used.contains(file) && !mounted.contains(file);
    let Some((_, name)) = files::mounted(spec).find(is_for_logins) else {
        return Ok(());
    };
    let message = format!(
        "\"{}\" uses the cluster secret \"{name}\" only for basic_auth; mounting it requires a \
         token for all deployments",
        spec.name
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy, all deployments"))
}

/// Rejects a secret in `previews.basic_auth` that the deployment did not have.
fn check_preview_logins(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let secret = |spec: &DeploymentSpec| Some(spec.previews.clone()?.basic_auth?.secret);
    let had = current_spec(state, &spec.name).and_then(secret);
    let Some(name) = secret(spec).filter(|name| Some(name) != had.as_ref()) else {
        return Ok(());
    };

    let message = format!(
        "the previews of \"{}\" did not use the cluster secret \"{name}\" before; granting it \
         requires a token for all deployments",
        spec.name
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy, all deployments"))
}

fn check_network_count(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let count = spec.networks.len();
    // A rehearsal may have as many as its parent.
    let owner = spec.name.parent().unwrap_or_else(|| spec.name.clone());
    let current = current_spec(state, &owner).map_or(0, |current| current.networks.len());
    if count <= MAX_LIMITED_NETWORKS.max(current) {
        return Ok(());
    }

    let message = format!(
        "\"{}\" would have {count} networks: more than {MAX_LIMITED_NETWORKS} need a token for all \
         deployments",
        spec.name
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy, all deployments"))
}

fn check_port_count(state: &ClusterState, spec: &DeploymentSpec) -> Result<(), Error> {
    let own = port_count(spec);
    if own <= current_spec(state, &spec.name).map_or(0, port_count) {
        return Ok(());
    }
    let others = state
        .deployments
        .values()
        .filter(|it| it.name != spec.name && !it.deleting);
    let counts = others.filter_map(|other| {
        other
            .active_revisions()
            .map(|it| port_count(&it.spec))
            .max()
    });
    let all = own + counts.sum::<usize>();
    if all <= MAX_CLUSTER_PORTS {
        return Ok(());
    }
    let message =
        format!("the cluster would publish {all} ports; at most {MAX_CLUSTER_PORTS} are allowed");
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "ports"))
}

fn current_spec<'a>(state: &'a ClusterState, name: &DeploymentName) -> Option<&'a DeploymentSpec> {
    let deployment = state.deployments.get(name).filter(|it| !it.deleting)?;
    Some(deployment.spec())
}

fn port_count(spec: &DeploymentSpec) -> usize {
    spec.services
        .values()
        .map(|service| service.ports.len())
        .sum()
}
