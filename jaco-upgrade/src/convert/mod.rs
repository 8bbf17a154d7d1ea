//! Turns old data into current data.
//!
//! Most types have kept their JSON, so a conversion edits the JSON of the old value, and decodes
//! the result. It fails if that drops a field, breaks an invariant or loses a blob.

mod deployments;
mod migrations;
mod records;
mod state;
mod volumes;

use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::invariants::{self, BrokenInvariant};
use jaco_core::cluster::state::STATE_FORMAT;
use jaco_core::cluster::{ClusterState, blobs};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::json::dropped_field;
use jaco_core::manifest::Bundle;
use jaco_core::volumes::snapshots::SavedDeployment;
use serde::Deserialize;
use serde_json::Value;

use crate::v3;

/// The reason why stored data cannot be opened. Nothing has been changed.
#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    #[error("the data has format {0}, but this version supports at most {STATE_FORMAT}")]
    Newer(u32),
    #[error("the data is malformed: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("{0} is unreadable; start the previous version, and follow `jaco doctor`")]
    UnreadableRecord(String),
    #[error("the conversion would lose {0}; start the previous version, and report this fault")]
    Incomplete(String),
    #[error("the converted state is inconsistent: {0}")]
    Inconsistent(#[from] BrokenInvariant),
    #[error(transparent)]
    Row(#[from] jaco_core::log::UnreadableRow),
}

/// Returns the format of a state or a log entry. The entries of formats 1 to 3 name none.
pub(crate) fn format_of(json: &[u8]) -> Result<Option<u32>, UpgradeError> {
    #[derive(Deserialize)]
    struct Head {
        format: Option<u32>,
    }

    match serde_json::from_slice::<Head>(json)?.format {
        Some(format) if format > STATE_FORMAT => Err(UpgradeError::Newer(format)),
        format => Ok(format),
    }
}

/// Returns true for the format of a state that 0.3.0 or an earlier release has written.
pub(crate) fn is_former(format: Option<u32>) -> bool {
    matches!(format, Some(1..=3))
}

/// Reads the JSON of a state of any format.
///
/// # Errors
///
/// Fails if it is malformed, has a newer format, or cannot be converted completely.
pub fn read_state(json: &[u8]) -> Result<ClusterState, UpgradeError> {
    if is_former(format_of(json)?) {
        return verified(&serde_json::from_slice(json)?);
    }
    Ok(serde_json::from_slice(json)?)
}

/// Converts a state for readers. It is not stored, so it need not be verified.
pub(crate) fn unverified(old: &v3::cluster::ClusterState) -> Result<ClusterState, UpgradeError> {
    Ok(serde_json::from_value(state::convert(old)?)?)
}

pub(crate) fn verified(old: &v3::cluster::ClusterState) -> Result<ClusterState, UpgradeError> {
    let json = state::convert(old)?;
    let new = ClusterState::deserialize(&json)?;

    if let Some(path) = dropped_field(&new, &json) {
        return Err(UpgradeError::Incomplete(format!("the field {path}")));
    }
    let kept = blobs::named(&new);
    if let Some(hash) = v3::node::containers::blobs::named(old)
        .difference(&kept)
        .next()
    {
        return Err(UpgradeError::Incomplete(format!("the blob {hash}")));
    }

    // A fault of an earlier release must not lock an operator out of the data, so `jaco doctor`
    // reports the other violations. Without this revision, nothing could read the deployment.
    let is_fatal = |found: &BrokenInvariant| match found {
        BrokenInvariant::MissingRevision(name, number) => new.deployments[name].current == *number,
        _ => false,
    };
    match invariants::check(&new).into_iter().find(is_fatal) {
        Some(violation) => Err(violation.into()),
        None => Ok(new),
    }
}

/// Checks that this version can read a backup.
///
/// # Errors
///
/// `backup_invalid`.
pub fn check_archive(meta: &BackupMeta) -> Result<(), Error> {
    if (1..=STATE_FORMAT).contains(&meta.format) {
        return Ok(());
    }

    let message = format!(
        "backup was made by JACO {}; restore it with that version",
        meta.version
    );
    Err(Error::new(ErrorCode::BackupInvalid, message))
}

/// Reads the bundle of a request, which may come from a client of the previous release.
///
/// # Errors
///
/// `validation_failed` for malformed JSON, or a fact that this version does not have.
pub fn read_bundle(json: &[u8]) -> Result<Bundle, Error> {
    let read = || -> Result<Bundle, serde_json::Error> {
        let mut bundle: Value = serde_json::from_slice(json)?;
        deployments::convert_bundle(&mut bundle)?;
        serde_json::from_value(bundle)
    };

    read().map_err(|error| {
        let message =
            format!("the bundle is malformed, or comes from a newer version of JACO: {error}");
        Error::invalid("bundle", message)
    })
}

/// Reads the description of a deployment that is stored with a backup of its volumes.
///
/// # Errors
///
/// Fails if it is malformed.
pub fn read_saved_deployment(json: &str) -> Result<SavedDeployment, serde_json::Error> {
    let mut saved: Value = serde_json::from_str(json)?;
    if let Some(bundle) = saved.get_mut("bundle") {
        let is_former = bundle.get("facts").is_none();
        deployments::convert_bundle(bundle)?;

        if is_former {
            let mut converted = serde_json::from_value(bundle.take())?;
            volumes::pin_saved_scopes(&mut converted);
            *bundle = serde_json::to_value(converted)?;
        }
    }

    serde_json::from_value(saved)
}

/// Returns the values of a JSON object or array, or none for anything else.
fn each(json: Option<&mut Value>) -> Vec<&mut Value> {
    json.map_or_else(Vec::new, |json| match json {
        Value::Object(fields) => fields.values_mut().collect(),
        Value::Array(items) => items.iter_mut().collect(),
        _ => Vec::new(),
    })
}

/// Removes a field of a JSON object.
fn take(json: Option<&mut Value>, key: &str) -> Option<Value> {
    json?.as_object_mut()?.remove(key)
}

/// Decodes JSON that the old formats kept inside a string.
fn unwrap_text(text: &Value) -> Result<Value, serde_json::Error> {
    serde_json::from_str(text.as_str().unwrap_or_default())
}
