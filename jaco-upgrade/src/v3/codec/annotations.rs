use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::payload::{DecodeError, Payload, UnknownFields, decode, payloads};
use crate::v3::error::Error;
use crate::v3::id::ServiceName;
use crate::v3::images::reference::Digest;
use crate::v3::manifest::annotations::{ReleaseEdit, SourceCommit};
use crate::v3::manifest::bind_facts::{ComposeOrigin, LastingBinds, OwnersByBind};
use crate::v3::manifest::bundle::Bundle;
use crate::v3::manifest::interpolate::OverriddenDefaults;
use crate::v3::manifest::variable_uses::{AbsentEnvFiles, VariableUses};

const RESERVED_PREFIX: &str = "jaco=";
const EXPECTED_REVISION: &str = "jaco=expected-revision";
const COMMIT: &str = "jaco=commit";
pub(super) const EDIT: &str = "jaco=edit";
const VARIABLE_USES: &str = "jaco=variable-uses";
const REOPEN: &str = "jaco=reopen";
const LASTING_BINDS: &str = "jaco=lasting-binds";
const COMPOSE_ORIGIN: &str = "jaco=compose-origin";

type PromotedDigests = BTreeMap<ServiceName, Digest>;
type NameSet = BTreeSet<String>;

payloads! {
    u64, (0, 2), "the expected revision";
    SourceCommit, (0, 3), "the commit of the apply";
    PromotedDigests, (0, 2), "the list of promoted images";
    Vec<String>, (0, 2), "the list of values to redact";
    ReleaseEdit, (0, 3), "the kind of the change";
    VariableUses, (0, 3), "the list of used variables";
    AbsentEnvFiles, (0, 3), "the list of absent env files";
    OverriddenDefaults, (0, 3), "the list of variables with defaults";
    NameSet, (0, 3), "a list of names";
    bool, (0, 2), "a flag of the apply";
    OwnersByBind, (0, 3), "the list of owners in binds";
    LastingBinds, (0, 3), "the list of binds";
    ComposeOrigin, (0, 3), "the record of the move from docker compose";
}

impl Bundle {
    pub fn expected_revision(&self) -> Result<Option<u64>, Error> {
        Ok(self.annotation(EXPECTED_REVISION)?)
    }

    pub(crate) fn remove_expected_revision(&mut self) {
        self.variables.remove(EXPECTED_REVISION);
    }

    pub(crate) fn commit(&self) -> Option<SourceCommit> {
        self.annotation(COMMIT).ok()?
    }

    pub(crate) fn reopens_preview(&self) -> bool {
        self.variables.contains_key(REOPEN)
    }

    pub(crate) fn lasting_binds(&self) -> LastingBinds {
        self.annotation(LASTING_BINDS)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    pub(crate) fn compose_origin(&self) -> Option<ComposeOrigin> {
        self.annotation(COMPOSE_ORIGIN).ok()?
    }

    pub(crate) fn set_edit(&mut self, edit: ReleaseEdit) {
        self.annotate(EDIT, &edit);
    }

    pub(crate) fn edit(&self) -> Option<ReleaseEdit> {
        self.annotation(EDIT).ok()?
    }

    pub(crate) fn variable_uses(&self) -> Option<VariableUses> {
        self.annotation(VARIABLE_USES).ok()?
    }

    pub(crate) fn mounted_variables(&self) -> impl Iterator<Item = (&String, &String)> {
        self.variables
            .iter()
            .filter(|(name, _)| !name.starts_with(RESERVED_PREFIX))
    }

    pub(crate) fn has_same_files(&self, other: &Self) -> bool {
        self.jaco == other.jaco
            && self.compose == other.compose
            && self.files == other.files
            && self.mounted_variables().eq(other.mounted_variables())
    }

    pub(super) fn annotate(&mut self, key: &str, value: &impl Payload) {
        self.variables
            .insert(key.to_owned(), json!(value).to_string());
    }

    pub(super) fn annotation<T: Payload>(&self, key: &str) -> Result<Option<T>, DecodeError> {
        self.variables
            .get(key)
            .map(|json| decode(json, UnknownFields::Ignore))
            .transpose()
    }
}
