use super::events::record;
use super::{deploy, hooks};
use crate::v3::access::entry::EntryCaller;
use crate::v3::cluster::audit::EventType;
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::deployment::RevisionCause;
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::files::{
    ClusterFile, FileVersion, KEPT_VERSIONS, bind, key, kind_name, used,
};
use crate::v3::cluster::state::ClusterState;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::DeploymentName;
use crate::v3::manifest::bounds::{MAX_CLUSTER_FILES, MAX_CLUSTER_FILES_BYTES, is_name};
use crate::v3::manifest::spec::FileKind;

fn event(kind: FileKind) -> EventType {
    match kind {
        FileKind::Secret => EventType::SecretSet,
        FileKind::Config | FileKind::Bind => EventType::ConfigSet,
    }
}

pub(crate) fn users(state: &ClusterState, kind: FileKind, name: &str) -> Vec<DeploymentName> {
    let live = state.deployments.values().filter(|it| !it.deleting);
    let users = live.filter(|it| used(it.spec()).any(|one| one == (kind, name)));
    users.map(|deployment| deployment.name.clone()).collect()
}

pub(super) fn set(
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
    let key = key(kind, name);
    let new = || ClusterFile {
        kind,
        name: name.to_owned(),
        versions: Vec::new(),
    };
    let mut file = state.files.get(&key).cloned().unwrap_or_else(new);
    let newest = file.newest();
    if let Some(&FileVersion { version, .. }) = newest.filter(|newest| newest.hash == hash) {
        // A rollback or a failed step may have left a deployment on an older version.
        for deployment in users(state, kind, name) {
            let running = state.deployment(&deployment)?;
            let spec = running.spec();
            let is_behind =
                !spec.contents.contains_key(hash) || !hooks::awaiting_retry(running).is_empty();
            if is_behind && bind(&state.files, spec).is_ok() && state.enter_format_3() {
                deploy::renew(
                    state,
                    caller,
                    &deployment,
                    RevisionCause::NewFile {
                        kind,
                        name,
                        version,
                    },
                )?;
            }
        }
        return Ok(Outcome::Done);
    }

    check_limits(state, &key, size)?;
    let version = newest.map_or(1, |newest| newest.version + 1);
    file.versions.push(FileVersion {
        version,
        hash: hash.to_owned(),
        size,
        at: state.clock,
        by: caller.identity.clone(),
    });
    let surplus = file.versions.len().saturating_sub(KEPT_VERSIONS);
    file.versions.drain(..surplus);
    state.files.insert(key, file);
    let payload: &[(&str, &dyn std::fmt::Display)] = &[("name", &name), ("version", &version)];
    record(state, &caller.identity, event(kind), payload);
    let cause = RevisionCause::NewFile {
        kind,
        name,
        version,
    };
    for deployment in users(state, kind, name) {
        deploy::renew(state, caller, &deployment, cause)?;
    }
    Ok(Outcome::Done)
}

pub(super) fn check_limits(state: &ClusterState, key: &str, size: u64) -> Result<(), Error> {
    let others = state.files.iter().filter(|(other, _)| *other != key);
    let sizes = others.filter_map(|(_, file)| Some(file.newest()?.size));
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

pub(super) fn remove(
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
        return Err(refused(message).with("used_by", users));
    }
    state.files.remove(&key);

    let event = match kind {
        FileKind::Secret => EventKind::SecretRemove,
        FileKind::Config | FileKind::Bind => EventKind::ConfigRemove,
    };
    record(state, &caller.identity, event, &[("name", &name)]);
    Ok(Outcome::Done)
}
