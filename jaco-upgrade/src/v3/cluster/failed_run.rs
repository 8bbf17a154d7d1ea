use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::v3::id::{NodeName, ReplicaId, ServiceName};
use crate::v3::time::Timestamp;

pub const KEPT_LINES: u32 = 20;
const KEPT_BYTES: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedRun {
    pub replica: ReplicaId,
    pub service: ServiceName,
    pub node: NodeName,
    pub revision: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_id: Option<String>,
    pub at: Timestamp,
    pub lines: Vec<LastLine>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastLine {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stderr: bool,
    pub text: String,
}

pub fn last_lines(lines: impl IntoIterator<Item = LastLine>) -> Vec<LastLine> {
    let mut kept: VecDeque<LastLine> = VecDeque::new();
    for line in lines {
        if kept.len() == KEPT_LINES as usize {
            kept.pop_front();
        }
        kept.push_back(line);
    }
    let mut room = KEPT_BYTES;
    let mut newest = Vec::new();
    for mut line in kept.into_iter().rev() {
        let is_cut = line.text.len() >= room;
        let start = line.text.len().saturating_sub(room);
        let start = (start..=line.text.len()).find(|at| line.text.is_char_boundary(*at));
        line.text.drain(..start.unwrap_or_default());
        // Count an empty line as one byte.
        room = room.saturating_sub(line.text.len().max(1));
        newest.push(line);
        if is_cut {
            break;
        }
    }
    newest.reverse();
    newest
}
