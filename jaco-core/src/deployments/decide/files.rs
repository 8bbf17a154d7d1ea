//! Sets and removes cluster secrets and configs.

use super::deploy;
use crate::access::decide::events::record;
use crate::access::entry::EntryCaller;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::RevisionCause;
use crate::cluster::files::{ClusterFile, FileVersion, KEPT_VERSIONS, bind, key, kind_name};
use crate::cluster::queries::file_users::users;
use crate::cluster::state::ClusterState;
use crate::deployments::rollouts::lifecycle::wants_retry;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::DeploymentName;
use crate::manifest::bounds::{MAX_CLUSTER_FILES, MAX_CLUSTER_FILES_BYTES, is_name};
use crate::manifest::spec::FileKind;
use crate::volumes::decide::hooks;

fn event(kind: FileKind) -> EventType {
    match kind {
        FileKind::Secret => EventType::SecretSet,
        FileKind::Config | FileKind::Bind => EventType::ConfigSet,
    }
}

/// Stores a new version, and creates a revision of each deployment that uses it.
///
/// # Errors
///
/// `validation_failed` if the name is invalid.
pub(crate) fn set(
    state: &mut ClusterState,
    caller: &EntryCaller,
    (kind, name): (FileKind, &str),
    hash: &str,
    size: u64,
) -> Applied {
    if !is_name(name) {
        let message = format!(
            "{} name {name:?} must be 1 to 63 letters, digits, `.`, `_` or `-`, and start with a \
             letter or digit",
            kind_name(kind)
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "name"));
    }
    let newest = state
        .files
        .get(&key(kind, name))
        .and_then(ClusterFile::newest);
    if let Some(&FileVersion { version, .. }) = newest.filter(|newest| newest.hash == hash) {
        // A rollback, an abort or a failed step may have left a deployment on an older version.
        for deployment in users(state, kind, name) {
            let running = state.deployment(&deployment)?;
            let spec = running.spec();
            let is_behind = !spec.contents.contains_key(hash)
                || !hooks::awaiting_retry(running).is_empty()
                || wants_retry(running) && !running.is_between_releases();
            if is_behind && bind(&state.files, spec).is_ok() {
                deploy::renew(
                    state,
                    caller,
                    &deployment,
                    RevisionCause::NewFile {
                        kind,
                        name: name.to_owned(),
                        version,
                    },
                )?;
            }
        }
        return Ok(Outcome::Done);
    }

    let version = store(state, caller, (kind, name), hash, size)?;

    let cause = RevisionCause::NewFile {
        kind,
        name: name.to_owned(),
        version,
    };
    for deployment in users(state, kind, name) {
        deploy::renew(state, caller, &deployment, cause.clone())?;
    }
    Ok(Outcome::Done)
}

/// Stores a new version without deploying it, and returns its number.
pub(crate) fn store(
    state: &mut ClusterState,
    caller: &EntryCaller,
    (kind, name): (FileKind, &str),
    hash: &str,
    size: u64,
) -> Result<u64, Error> {
    let key = key(kind, name);
    check_limits(state, &key, size)?;

    let file = state.files.entry(key).or_insert_with(|| ClusterFile {
        kind,
        name: name.to_owned(),
        versions: Vec::new(),
    });
    let version = file.newest().map_or(1, |newest| newest.version + 1);
    file.versions.push(FileVersion {
        version,
        hash: hash.to_owned(),
        size,
        at: state.clock,
        by: caller.identity.clone(),
    });
    let surplus = file.versions.len().saturating_sub(KEPT_VERSIONS);
    file.versions.drain(..surplus);

    let payload: &[(&str, &dyn std::fmt::Display)] = &[("name", &name), ("version", &version)];
    record(state, &caller.identity, event(kind), payload);
    Ok(version)
}

/// Enforces the limits on total count and size, which exist because every node stores all files.
pub(super) fn check_limits(state: &ClusterState, key: &str, size: u64) -> Result<(), Error> {
    let others = state.own_blobs().filter(|(other, _)| other != key);
    let sizes = others.map(|(_, blob)| blob.size);
    let (count, bytes) = sizes.fold((1, size), |(count, all), size| (count + 1, all + size));
    if count <= MAX_CLUSTER_FILES && bytes <= MAX_CLUSTER_FILES_BYTES {
        return Ok(());
    }
    let message = format!(
        "the cluster would have {count} secrets and configs totalling {bytes} bytes; the limits \
         are {MAX_CLUSTER_FILES} files and {MAX_CLUSTER_FILES_BYTES} bytes"
    );
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "name"))
}

/// Removes an unused cluster secret or config.
///
/// # Errors
///
/// `validation_failed` if it does not exist or is in use. The error lists the deployments that use
/// it.
pub(crate) fn remove(
    state: &mut ClusterState,
    caller: &EntryCaller,
    kind: FileKind,
    name: &str,
) -> Applied {
    let (key, word) = (key(kind, name), kind_name(kind));
    let refused = |message: String| Error::new(ErrorCode::ValidationFailed, message);
    if !state.files.contains_key(&key) {
        return Err(refused(format!("the cluster has no {word} \"{name}\"")).with("field", "name"));
    }
    let users = users(state, kind, name);
    if !users.is_empty() {
        let users: Vec<&str> = users.iter().map(DeploymentName::as_str).collect();
        let users = users.join(", ");
        let message = format!("{word} \"{name}\" is in use by: {users}");
        return Err(refused(message)
            .of_kind(ErrorKind::InUse)
            .with("used_by", users));
    }
    state.files.remove(&key);

    let event = match kind {
        FileKind::Secret => EventType::SecretRemove,
        FileKind::Config | FileKind::Bind => EventType::ConfigRemove,
    };
    record(state, &caller.identity, event, &[("name", &name)]);
    Ok(Outcome::Done)
}
