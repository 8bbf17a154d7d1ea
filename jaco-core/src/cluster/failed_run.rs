//! The last log lines of failed containers, saved before a rollback or restart removes the
//! container and its log.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::engine::LogLine;
use crate::id::{NodeName, ReplicaId, ServiceName};
use crate::time::Timestamp;

/// Maximum number of lines kept per run.
pub const KEPT_LINES: u32 = 20;
/// Maximum number of bytes kept per run.
const KEPT_BYTES: usize = 4096;

/// The start of the line with the output of a health check.
const CHECK_LABEL: &str = "health check: ";

/// A container that failed, and the last lines of its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedRun {
    pub replica: ReplicaId,
    pub service: ServiceName,
    pub node: NodeName,
    /// The revision that the container was created from.
    pub revision: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_id: Option<String>,
    /// The time at which the failure was reported.
    pub at: Timestamp,
    pub lines: Vec<LastLine>,
}

/// A line of a container's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastLine {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stderr: bool,
    pub text: String,
    /// True for the output of a failed health check, which a node adds as the last line.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_check: bool,
}

impl LastLine {
    /// Returns the line for the output of a failed health check.
    pub fn of_check(output: &LogLine) -> Self {
        Self {
            at: output.at,
            stderr: true,
            text: format!("{CHECK_LABEL}{}", output.text),
            is_check: true,
        }
    }
}

impl FailedRun {
    /// Returns the output of the container's last health check, if that check has failed.
    pub(crate) fn check_output(&self) -> Option<&str> {
        let line = self.lines.last().filter(|line| line.is_check)?;
        line.text.get(CHECK_LABEL.len()..)
    }
}

/// Returns the newest lines that fit the limits. A line that is too long is cut at the start.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> LastLine {
        LastLine {
            at: None,
            stderr: false,
            text: text.to_owned(),
            is_check: false,
        }
    }

    #[test]
    fn newest_lines_are_kept_within_limits() {
        let many = (0..100).map(|number| line(&number.to_string()));
        let kept = last_lines(many);
        assert_eq!(kept.len(), KEPT_LINES as usize);
        assert_eq!(kept.last(), Some(&line("99")));

        let long = "é".repeat(KEPT_BYTES);
        let kept = last_lines([line("old"), line(&long), line("x")]);
        assert_eq!(kept.len(), 2);
        let bytes: usize = kept.iter().map(|line| line.text.len()).sum();
        assert!(bytes <= KEPT_BYTES && bytes > KEPT_BYTES - 4, "{bytes}");
    }
}
