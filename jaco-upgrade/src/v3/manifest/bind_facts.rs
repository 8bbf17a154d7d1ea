use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::v3::id::{NodeName, ServiceName};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAccess {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

impl FileAccess {
    pub fn new((uid, gid): (u32, u32), mode: u32) -> Self {
        Self { uid, gid, mode }
    }
}

impl Default for FileAccess {
    fn default() -> Self {
        Self::new((0, 0), 0o755)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindOwners {
    pub root: FileAccess,
    pub has_files: bool,
    pub folders: BTreeMap<String, FileAccess>,
    pub files: BTreeMap<String, (u32, u32)>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub times: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) leads_into: BTreeSet<String>,
}

pub type FileOwners = BTreeMap<String, (u32, u32)>;

pub(crate) type OwnersByBind = BTreeMap<String, BindOwners>;

pub(crate) type LastingBinds = BTreeMap<ServiceName, BTreeMap<String, String>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComposeOrigin {
    pub(crate) hostnames: BTreeMap<ServiceName, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) siblings: BTreeMap<ServiceName, Vec<String>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) volume_names: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) originals: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) hosts: BTreeMap<ServiceName, NodeName>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) exited: BTreeSet<ServiceName>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) file_access: BTreeMap<String, FileAccess>,
    pub(crate) node: Option<NodeName>,
}

pub(crate) fn is_generated_hostname(name: &str) -> bool {
    name.len() == 12 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
