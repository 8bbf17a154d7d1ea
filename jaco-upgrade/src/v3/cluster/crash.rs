use serde::{Deserialize, Serialize};

use crate::v3::time::Timestamp;

pub(super) const KEPT_CRASHES: usize = 5;
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaCrash {
    pub at: Timestamp,
    pub container: String,
    pub reason: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    pub ran_seconds: u64,
}
