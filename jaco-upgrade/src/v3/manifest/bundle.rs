use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::blob_source::{BindKind, CarriedFile};
use super::spec::Content;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle {
    pub jaco: String,
    pub compose: String,
    #[serde(default)]
    pub inactive: BTreeSet<String>,
    #[serde(default)]
    pub files: BTreeMap<String, Vec<CarriedFile>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub binds: BTreeMap<String, BoundAs>,
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    #[serde(default)]
    pub contents: BTreeMap<String, Content>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundAs {
    pub kind: BindKind,
    pub is_chosen: bool,
}

impl fmt::Debug for Bundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let paths: Vec<&String> = self.files.keys().collect();
        f.debug_struct("Bundle")
            .field("files", &paths)
            .finish_non_exhaustive()
    }
}
