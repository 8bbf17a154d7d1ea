use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateAction {
    Promote,
    Abort,
    RollBackData(u64, RollbackRisks),
    PromoteRevision(u64),
    RollBackRelease { from: u64, to: u64 },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RollbackRisks {
    pub skips_save: bool,
    pub overwrites: bool,
}
