use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::v3::manifest::bind_facts::FileOwners;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct BindOwnerRecord {
    pub(crate) binds: BTreeMap<String, FileOwners>,
}
