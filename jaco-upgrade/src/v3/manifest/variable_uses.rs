use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub(crate) type AbsentEnvFiles = BTreeMap<String, BTreeSet<String>>;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VariableUses {
    pub(crate) basis: Option<String>,
    pub(crate) read: BTreeMap<String, Option<String>>,
    pub(crate) overridden: BTreeSet<String>,
    pub(super) need_files: BTreeSet<String>,
    pub(super) templates: Vec<ValueTemplate>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) stand_ins: BTreeMap<String, EnvStandIn>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) supplied: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) from_env_file: BTreeMap<String, String>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EnvStandIn {
    pub(super) overridden: BTreeSet<String>,
    pub(super) with_default: BTreeSet<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ValueTemplate {
    pub(super) path: Vec<String>,
    pub(super) text: String,
    pub(super) is_bare: bool,
    pub(super) fallbacks: BTreeMap<String, FallbackValue>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FallbackValue {
    Unset,
    Known(String),
    Withheld,
}
