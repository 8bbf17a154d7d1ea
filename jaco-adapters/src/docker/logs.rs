//! Reassembles container logs into complete lines.
//!
//! The engine sends messages of at most 16 KiB, each prefixed with a timestamp. A longer line
//! arrives as several messages, and only the last ends with a newline. With a TTY, the stream has
//! no frames, so timestamps inside a long line are found by their offset.

use std::collections::VecDeque;
use std::pin::Pin;

use async_trait::async_trait;
use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::models::ContainerInspectResponse;
use bollard::query_parameters::{InspectContainerOptions, LogsOptions, LogsOptionsBuilder};
use futures::{Stream, StreamExt};
use jaco_core::id::ReplicaId;
use jaco_core::node::containers::labels::REPLICA_LABEL;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_logs::{LogLine, LogLines, LogOptions};
use jaco_core::time::Timestamp;

use super::engine::{DockerEngine, SHORT_TIMEOUT};
use super::error::DockerFailure;

/// Maximum size of a log message from the engine, in bytes.
const MAX_MESSAGE_BYTES: usize = 16 * 1024;
/// Length of a timestamp such as `2006-01-02T15:04:05.000000000Z`, plus a space.
const TIMESTAMP_LENGTH: usize = 31;
/// Maximum line length in bytes. Longer lines are split to bound memory use.
const MAX_LINE_BYTES: usize = 1024 * 1024;

type LogFrames = Pin<Box<dyn Stream<Item = Result<LogOutput, Error>> + Send>>;

/// A log being read from the engine.
pub(super) struct DockerLog {
    output: Option<LogFrames>,
    lines: LineSplitter,
}

/// Inspects a replica's container. Fails for any container that is not that replica.
pub(super) async fn inspect_replica(
    engine: &DockerEngine,
    replica: &ReplicaId,
) -> Result<ContainerInspectResponse, RuntimeError> {
    let docker = engine.client().await?.docker;
    let name = replica.as_str();
    let inspection = docker.inspect_container(name, None::<InspectContainerOptions>);
    let container = engine.within(SHORT_TIMEOUT, inspection).await?;
    let config = container.config.as_ref();
    let labels = config.and_then(|config| config.labels.as_ref());
    if labels.is_none_or(|labels| labels.get(REPLICA_LABEL).map(String::as_str) != Some(name)) {
        let reason = format!("container {name} is not a replica");
        return Err(RuntimeError::Refused(reason));
    }
    Ok(container)
}

/// Opens the log of a replica's container.
pub(super) async fn open(
    engine: &DockerEngine,
    replica: &ReplicaId,
    options: &LogOptions,
) -> Result<DockerLog, RuntimeError> {
    inspect_replica(engine, replica).await?;
    let docker = engine.client().await?.docker;
    let name = replica.as_str();
    let output: LogFrames = Box::pin(docker.logs(name, Some(engine_options(options))));
    Ok(DockerLog {
        output: Some(output),
        lines: LineSplitter::since(options.since),
    })
}

/// Returns the output of the last health check as one line, if that check has failed.
pub(super) fn failed_check(container: ContainerInspectResponse) -> Option<LogLine> {
    let check = container.state?.health?.log?.pop()?;
    let output = check.output.filter(|_| check.exit_code != Some(0))?;
    let words: Vec<&str> = output.split_whitespace().collect();

    (!words.is_empty()).then_some(LogLine {
        at: check.end.as_deref().and_then(Timestamp::parse),
        stderr: true,
        text: words.join(" "),
    })
}

fn engine_options(options: &LogOptions) -> LogsOptions {
    let tail = options
        .tail
        .map_or_else(|| "all".to_owned(), |lines| lines.to_string());
    // bollard accepts only whole seconds; `LineSplitter` filters out the remaining earlier lines.
    let since = options.since.map_or(0, |since| since.0 / 1000);
    LogsOptionsBuilder::new()
        .stdout(true)
        .stderr(true)
        .timestamps(true)
        .follow(options.follow)
        .since(i32::try_from(since).unwrap_or(i32::MAX))
        .tail(&tail)
        .build()
}

#[async_trait]
impl LogLines for DockerLog {
    async fn next(&mut self) -> Option<Result<LogLine, RuntimeError>> {
        loop {
            if let Some(line) = self.lines.ready.pop_front() {
                return Some(Ok(line));
            }
            match self.output.as_mut()?.next().await {
                Some(Ok(LogOutput::Console { message })) => self.lines.console(&message),
                Some(Ok(LogOutput::StdErr { message })) => self.lines.message(&message, true),
                Some(Ok(LogOutput::StdOut { message } | LogOutput::StdIn { message })) => {
                    self.lines.message(&message, false);
                }
                Some(Err(error)) => {
                    self.output = None;
                    return Some(Err(DockerFailure::from(error).into()));
                }
                None => {
                    self.output = None;
                    self.lines.flush();
                }
            }
        }
    }
}

/// Assembles log messages into lines.
#[derive(Debug, Default)]
struct LineSplitter {
    since: Option<Timestamp>,
    stdout: Partial,
    stderr: Partial,
    /// TTY output since the start of its last part.
    terminal: Vec<u8>,
    ready: VecDeque<LogLine>,
}

/// A line whose end has not been received yet.
#[derive(Debug, Default)]
struct Partial {
    at: Option<Timestamp>,
    bytes: Vec<u8>,
}

impl LineSplitter {
    fn since(since: Option<Timestamp>) -> Self {
        Self {
            since,
            ..Self::default()
        }
    }

    /// Adds a framed message, which contains a line or part of one.
    fn message(&mut self, message: &[u8], stderr: bool) {
        for part in message.split_inclusive(|byte| *byte == b'\n') {
            self.part(part, stderr);
        }
    }

    /// Adds TTY output, which arrives in chunks of any size. Each 16 KiB part of a line has its own
    /// timestamp.
    fn console(&mut self, chunk: &[u8]) {
        const FULL_PART: usize = TIMESTAMP_LENGTH + MAX_MESSAGE_BYTES;

        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.terminal.extend_from_slice(piece);
            while self.terminal.get(FULL_PART..).and_then(stamp).is_some() {
                let part: Vec<u8> = self.terminal.drain(..FULL_PART).collect();
                self.part(&part, false);
            }

            if piece.ends_with(b"\n") || self.terminal.len() >= MAX_LINE_BYTES {
                self.end_console();
            }
        }
    }

    fn end_console(&mut self) {
        let rest = std::mem::take(&mut self.terminal);
        self.part(rest.strip_suffix(b"\r\n").unwrap_or(&rest), false);
        self.end(false);
    }

    fn part(&mut self, part: &[u8], stderr: bool) {
        let (at, text) = stamp(part).map_or((None, part), |(at, text)| (Some(at), text));
        let partial = self.partial(stderr);
        partial.at = partial.at.or(at);
        let (text, ended) = match text.strip_suffix(b"\n") {
            Some(text) => (text, true),
            None => (text, false),
        };
        partial.bytes.extend_from_slice(text);
        if ended || partial.bytes.len() >= MAX_LINE_BYTES {
            self.end(stderr);
        }
    }

    fn end(&mut self, stderr: bool) {
        let Partial { at, bytes } = std::mem::take(self.partial(stderr));
        if at.is_none() && bytes.is_empty() {
            return;
        }
        if at < self.since && at.is_some() {
            return;
        }
        let text = String::from_utf8_lossy_owned(bytes);
        self.ready.push_back(LogLine { at, stderr, text });
    }

    fn flush(&mut self) {
        self.end_console();
        self.end(true);
    }

    fn partial(&mut self, stderr: bool) -> &mut Partial {
        if stderr {
            &mut self.stderr
        } else {
            &mut self.stdout
        }
    }
}

/// Splits a message into its timestamp and its text.
fn stamp(message: &[u8]) -> Option<(Timestamp, &[u8])> {
    let space = message
        .iter()
        .take(TIMESTAMP_LENGTH + 5)
        .position(|byte| *byte == b' ')?;
    let (time, text) = message.split_at(space);
    let at = Timestamp::parse(std::str::from_utf8(time).ok()?)?;
    Some((at, &text[1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: &str = "2026-01-02T03:04:05.000000000Z";
    const LATER: &str = "2026-01-02T03:04:06.500000000Z";

    #[test]
    fn only_a_failed_check_has_its_output_reported() {
        let output = |code: i64| {
            let check = serde_json::json!({"ExitCode": code, "Output": "curl:\nnot found\n"});
            let container = serde_json::json!({"State": {"Health": {"Log": [check]}}});
            failed_check(serde_json::from_value(container).unwrap()).map(|line| line.text)
        };

        assert_eq!(output(127).as_deref(), Some("curl: not found"));
        assert_eq!(output(0), None);
    }

    fn texts(lines: &LineSplitter) -> Vec<(bool, &str)> {
        let ready = lines.ready.iter();
        ready
            .map(|line| (line.stderr, line.text.as_str()))
            .collect()
    }

    #[test]
    fn line_parts_are_joined_per_stream_with_first_timestamp() {
        let mut lines = LineSplitter::default();
        lines.message(format!("{AT} one ").as_bytes(), false);
        lines.message(format!("{AT} error\n").as_bytes(), true);
        lines.message(format!("{LATER} line\n").as_bytes(), false);
        lines.message(format!("{LATER} no end").as_bytes(), false);
        lines.flush();
        assert_eq!(
            texts(&lines),
            [(true, "error"), (false, "one line"), (false, "no end")]
        );
        assert_eq!(lines.ready[1].at, Timestamp::parse(AT));
        assert_eq!(lines.ready[2].at, Timestamp::parse(LATER));
    }

    #[test]
    fn long_tty_line_drops_inner_timestamps_and_cr() {
        let long = "x".repeat(MAX_MESSAGE_BYTES);
        let output = format!("{AT} {long}{LATER} rest\r\n{AT} \r\n{LATER} no end");
        let joined = format!("{long}rest");

        for chunk_size in [1, 7, 8192, output.len()] {
            let mut lines = LineSplitter::default();
            for chunk in output.as_bytes().chunks(chunk_size) {
                lines.console(chunk);
            }
            lines.flush();

            let expected = [(false, joined.as_str()), (false, ""), (false, "no end")];
            assert_eq!(texts(&lines), expected, "chunks of {chunk_size}");
            assert_eq!(lines.ready[0].at, Timestamp::parse(AT));
        }
    }

    #[test]
    fn lines_before_since_are_dropped() {
        let mut lines = LineSplitter::since(Timestamp::parse(LATER));
        lines.message(format!("{AT} old\n").as_bytes(), false);
        lines.message(format!("{LATER} new\n").as_bytes(), false);
        assert_eq!(texts(&lines), [(false, "new")]);
    }

    #[test]
    fn invalid_utf8_is_replaced_and_long_lines_are_split() {
        let mut lines = LineSplitter::default();
        lines.message(&[AT.as_bytes(), b" a\xffb\n"].concat(), false);
        assert_eq!(texts(&lines), [(false, "a\u{fffd}b")]);
        lines.message("y".repeat(MAX_LINE_BYTES).as_bytes(), false);
        assert_eq!(lines.ready.len(), 2);
    }
}
