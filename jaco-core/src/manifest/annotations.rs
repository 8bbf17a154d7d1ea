//! Facts about an apply that travel in its bundle, next to the manifests.
//!
//! Each is JSON in [`Bundle::variables`], under a key with a `=`, which no variable's name has.
//! They never cause a new revision, because only specs are compared.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::bundle::Bundle;
use crate::error::{Error, ErrorCode};
use crate::id::{ServiceName, short_id};
use crate::images::reference::Digest;

const EXPECTED_REVISION: &str = "jaco=expected-revision";
const COMMIT: &str = "jaco=commit";
const PROMOTED_IMAGES: &str = "jaco=promoted-images";
const SECRET_VALUES: &str = "jaco=secret-values";
const PLACEHOLDERS: &str = "jaco=placeholders";
const REOPEN: &str = "jaco=reopen";

/// The commit that the files of a revision came from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SourceCommit {
    pub id: String,
    /// True if tracked files of the project differed from the commit.
    pub dirty: bool,
    /// The URL of the remote `origin`, without credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository: Option<String>,
}

impl SourceCommit {
    /// Creates the record. Removes the user, password and query from the remote's URL.
    pub fn new(id: String, dirty: bool, remote: Option<&str>) -> Self {
        Self {
            id,
            dirty,
            repository: remote.map(without_credentials),
        }
    }

    /// Compares the IDs, either of which may be abbreviated.
    pub(crate) fn has_same_id(&self, other: &Self) -> bool {
        self.id.starts_with(&other.id) || other.id.starts_with(&self.id)
    }
}

impl fmt::Display for SourceCommit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.dirty { "-dirty" } else { "" };
        write!(f, "{}{suffix}", short_id(&self.id))
    }
}

fn without_credentials(url: &str) -> String {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |start| start + 3));
    let location = rest.rsplit('@').next().unwrap_or_default();

    format!("{scheme}{}", location.split('?').next().unwrap_or_default())
}

impl Bundle {
    /// Requires the deployment to be at `revision`. 0 means that it does not exist.
    pub fn expect_revision(&mut self, revision: u64) {
        self.annotate(EXPECTED_REVISION, &revision);
    }

    /// Returns the revision of [`Self::expect_revision`].
    ///
    /// # Errors
    ///
    /// `validation_failed` if it is not a number.
    pub fn expected_revision(&self) -> Result<Option<u64>, Error> {
        self.annotation(EXPECTED_REVISION)
    }

    pub(crate) fn has_expected_revision(&self) -> bool {
        self.variables.contains_key(EXPECTED_REVISION)
    }

    pub(crate) fn remove_expected_revision(&mut self) {
        self.variables.remove(EXPECTED_REVISION);
    }

    /// Returns true if the bundle has a condition that a daemon of version 0.1 would ignore.
    pub fn needs_checked_apply(&self) -> bool {
        self.has_expected_revision() || self.variables.contains_key(PROMOTED_IMAGES)
    }

    /// Records the commit for `jaco history`.
    pub fn set_commit(&mut self, commit: &SourceCommit) {
        self.annotate(COMMIT, commit);
    }

    pub(crate) fn commit(&self) -> Option<SourceCommit> {
        self.annotation(COMMIT).ok()?
    }

    pub(crate) fn set_promoted_images(&mut self, digests: &BTreeMap<ServiceName, Digest>) {
        self.annotate(PROMOTED_IMAGES, digests);
    }

    pub(crate) fn promoted_images(&self) -> Result<BTreeMap<ServiceName, Digest>, Error> {
        Ok(self.annotation(PROMOTED_IMAGES)?.unwrap_or_default())
    }

    /// Records values to redact even if no service has them in its `environment`.
    pub(super) fn set_secret_values(&mut self, values: &BTreeSet<&str>) {
        if !values.is_empty() {
            self.annotate(SECRET_VALUES, values);
        }
    }

    pub(super) fn secret_values(&self) -> Vec<String> {
        self.annotation(SECRET_VALUES)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    pub(super) fn mark_placeholders(&mut self) {
        self.annotate(PLACEHOLDERS, &true);
    }

    /// Returns true if the client could not read the deployment's variables.
    pub(crate) fn has_placeholders(&self) -> bool {
        self.variables.contains_key(PLACEHOLDERS)
    }

    /// Allows the apply to create a preview that was closed recently.
    pub fn reopen_preview(&mut self) {
        self.annotate(REOPEN, &true);
    }

    pub(crate) fn reopens_preview(&self) -> bool {
        self.variables.contains_key(REOPEN)
    }

    /// Removes an entry that concerns only this apply, and returns it.
    pub(crate) fn take_annotation<T: DeserializeOwned>(
        &mut self,
        key: &str,
    ) -> Result<Option<T>, Error> {
        let value = self.annotation(key);
        self.variables.remove(key);
        value
    }

    pub(crate) fn annotate(&mut self, key: &str, value: &impl Serialize) {
        self.variables
            .insert(key.to_owned(), json!(value).to_string());
    }

    fn annotation<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Error> {
        let decoded = self
            .variables
            .get(key)
            .map(|text| serde_json::from_str(text));

        decoded.transpose().map_err(|_| {
            let message = format!("the entry {key:?} of the bundle is malformed");
            Error::new(ErrorCode::ValidationFailed, message).with("field", "bundle")
        })
    }
}
