//! The owners that containers have set in the copies of relative binds.
//!
//! Many images change owners at each start. If that made a copy data, it would tie them all to
//! their nodes. The cluster records the owners instead, and each later copy gets them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::manifest::bind_facts::FileOwners;

/// The owners in each bind of a deployment, by its [`volume_name`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct BindOwnerRecord {
    pub(crate) binds: BTreeMap<String, FileOwners>,
}
