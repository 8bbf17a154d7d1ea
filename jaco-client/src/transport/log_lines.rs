//! Converts log lines to and from the message in which members send and store them.

use jaco_core::ports::container_logs::LogLine;
use jaco_core::time::Timestamp;

use super::proto::internal as proto;

impl From<LogLine> for proto::LogLine {
    fn from(line: LogLine) -> Self {
        Self {
            at_ms: line.at.map(|at| at.0),
            stderr: line.stderr,
            text: line.text,
        }
    }
}

impl From<proto::LogLine> for LogLine {
    fn from(line: proto::LogLine) -> Self {
        Self {
            at: line.at_ms.map(Timestamp),
            stderr: line.stderr,
            text: line.text,
        }
    }
}
