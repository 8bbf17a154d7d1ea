//! Rules for the sharing, backups and standby copies of volumes, checked on the merged deployment.

use std::collections::BTreeMap;

use crate::data_volumes::split_unnamed;
use crate::findings::{Findings, listed};
use crate::paths::is_same_path;
use crate::read::Located;
use crate::spec::DeploymentSpec;
use crate::values::id::ServiceName;
use crate::values::notice::Notice;
use crate::volume_keys::VolumeSettings;
use crate::volume_policy::{MAX_COPIED_VOLUMES, VolumePolicy};

/// Checks that each volume with a policy exists, and exists only once.
pub(crate) fn check(settings: &VolumeSettings, spec: &DeploymentSpec, findings: &Findings) {
    let first = settings.entries.values().map(|it| (it.at, &it.path));
    let mut first = first.chain(settings.backup.iter().map(|it| (it.at, &it.path)));
    if let Some((at, path)) = first
        .next()
        .filter(|_| spec.volumes.len() > MAX_COPIED_VOLUMES)
    {
        let message = format!(
            "a deployment with more than {MAX_COPIED_VOLUMES} volumes cannot copy them; split it"
        );
        return findings.invalid(at, path, message);
    }
    for (name, entry) in &settings.entries {
        if let Some(message) = mistake(name, &entry.value, spec) {
            findings.invalid(entry.at, &entry.path, message);
        }
    }
    let Some(backup) = &settings.backup else {
        return;
    };
    for (key, volume) in &spec.volumes {
        let has_entry = settings.entries.keys().any(|name| is_same_path(key, name));
        let message = if !volume.is_plain() {
            Notice::ForeignVolumeNotBackedUp {
                key: key.to_string(),
            }
        } else if !has_entry
            && spec
                .mounting(key)
                .any(|(_, service)| spec.splits_volumes(service))
        {
            Notice::OnlyFirstReplicaBackedUp {
                key: key.to_string(),
            }
        } else {
            continue;
        };
        findings.notice(backup.at, &backup.path, &message);
    }
}

/// Checks that each `volumes: shared` and `volumes: per-node` can take effect.
pub(crate) fn check_sharing(
    sharing: &BTreeMap<ServiceName, Located<bool>>,
    spec: &DeploymentSpec,
    findings: &Findings,
) {
    for (name, choice) in sharing {
        let Some(service) = spec.services.get(name) else {
            continue;
        };

        let message = match (choice.value, spec.shares_volumes(service)) {
            (true, false) if service.spans_nodes() => format!(
                "the placement of {name} puts each replica on another node, so they cannot share \
                 a volume; use `volumes: per-node`"
            ),
            (false, true) => format!(
                "another service mounts a volume of {name}, so its replicas share that volume; \
                 remove `volumes: per-node`, or give {name} its own volume"
            ),
            _ => continue,
        };
        findings.invalid(choice.at, &choice.path, message);
    }
}

fn mistake(name: &str, policy: &VolumePolicy, spec: &DeploymentSpec) -> Option<String> {
    let Some((key, volume)) = spec.volumes.iter().find(|(key, _)| is_same_path(key, name)) else {
        // The image may declare it.
        if policy.is_synchronous && split_unnamed(name).is_some() {
            return Some("`standby: sync` needs a volume with a name".to_owned());
        }
        if split_unnamed(name).is_some_and(|(service, _)| spec.services.contains_key(service)) {
            return None;
        }

        let known = listed(spec.volumes.keys().map(String::as_str));
        return Some(format!(
            "no service mounts a volume {name:?}; the volumes are: {known}"
        ));
    };
    if let Some(obstacle) = spec.sync_obstacle(key).filter(|_| policy.is_synchronous) {
        return Some(format!("`standby: sync` cannot work: {obstacle}"));
    }
    if policy
        .backup
        .as_ref()
        .is_none_or(|backup| backup.is_implied)
        && (policy.standby.is_none() || policy.is_standby_implied)
    {
        return None;
    }
    if !volume.is_plain() {
        return Some(format!(
            "volume {name:?} is external or has a driver; copy it with the driver's own tools"
        ));
    }
    if let Some((service, _)) = spec
        .mounting(key)
        .find(|(_, user)| spec.splits_volumes(user))
    {
        return Some(format!(
            "each replica of {service} has its own volume {name:?}; backup and standby require a \
             single replica, or `volumes: shared`"
        ));
    }
    let backup = policy.backup.as_ref()?;
    let services: Vec<&str> = spec.mounting(key).map(|(it, _)| it.as_str()).collect();
    let names = listed(services.iter().copied());
    match &backup.service {
        Some(service) if !services.contains(&service.as_str()) => Some(format!(
            "service \"{service}\" does not mount volume {name:?}; choose one of: {names}"
        )),
        None if backup.has_commands() && services.len() > 1 => Some(format!(
            "several services mount volume {name:?}; set backup.service to one of: {names}"
        )),
        _ => None,
    }
}
