//! `jaco logs`: streams the logs of replicas from all nodes.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;

use futures::stream::{self, Stream, StreamExt};
use jaco_client::messages;
use jaco_core::id::DeploymentName;
use jaco_core::notice::Notice;
use jaco_core::time::Timestamp;
use serde_json::{Value, json};

use super::target::{CommandTarget, TimeFlags, time_field};
use crate::args::Logs;
use crate::connection::{client, with_retries};
use crate::printer::plain;
use crate::{Context, Failure, go_output};

/// Maximum time that `apply` spends reading the logs of failed replicas.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of lines that `apply` shows for each failed replica.
const SHOWN_LINES: u32 = 20;
/// Maximum number of failed replicas whose logs `apply` shows.
const SHOWN_REPLICAS: usize = 3;

pub(crate) async fn run(context: &Context, args: &Logs) -> Result<(), Failure> {
    let default_since = go_output::is_enabled()
        .then_some(go_output::LOGS_SINCE)
        .filter(|_| !args.previous && args.until.is_none());
    let since = args.since.as_deref().or(default_since);
    let range = TimeFlags::parse(since, args.until.as_deref())?;

    let request = |target: &CommandTarget| messages::LogsRequest {
        deployment: target.deployment.clone(),
        service: target.service.clone(),
        follow: args.follow,
        previous: args.previous,
        since: time_field(range.since),
        until: time_field(range.until),
        pattern: args.grep.clone().unwrap_or_default(),
        tail: args.tail,
        failed_revision: None,
        redact: false,
    };

    let targets = targets(context, &args.targets).await?;
    let client = client(&context.global)?;
    let mut streams = Vec::new();
    for target in &targets {
        streams.push(Box::pin(
            with_retries(|| client.logs(request(target))).await?,
        ));
    }

    // A followed stream can be silent for hours, so its lines cannot be sorted among the others.
    let mut lines = if args.follow {
        stream::select_all(streams).boxed_local()
    } else {
        in_order_of_time(streams).boxed_local()
    };

    let on_terminal = std::io::stdout().is_terminal();
    let mut is_empty = true;
    while let Some(line) = lines.next().await {
        let line = line?;
        is_empty &= line.is_missing;
        if line.is_missing {
            let replica = &line.replica;
            let host = &line.host;
            let text = Notice::LogUnavailable {
                replica: replica.to_string(),
                host: host.to_string(),
                reason: line.text.to_string(),
            };
            context.printer.notice(&text);
            if context.printer.is_table() {
                continue;
            }
        }

        context.printer.item(&document(&line), |_| {
            let at = if args.timestamps {
                format!("{} ", line.at)
            } else {
                String::new()
            };
            let text = if on_terminal {
                plain(&line.text)
            } else {
                line.text.clone()
            };
            if args.no_log_prefix {
                format!("{at}{text}\n")
            } else {
                format!("[{}] {at}{text}\n", origin(&line))
            }
        })?;
    }

    if is_empty && args.previous {
        let names: Vec<String> = targets.iter().map(CommandTarget::to_string).collect();
        let note = Notice::NoPreviousLogs {
            targets: names.join(", "),
        };
        context.printer.notice(&note);
    }
    Ok(())
}

async fn targets(context: &Context, arguments: &[String]) -> Result<Vec<CommandTarget>, Failure> {
    if arguments.is_empty() {
        return Ok(vec![CommandTarget::resolve(context, None).await?]);
    }

    let mut targets = Vec::new();
    for argument in arguments {
        targets.push(CommandTarget::resolve(context, Some(argument)).await?);
    }
    Ok(targets)
}

/// Merges streams that are each in order of time. Errors and notices have no time and come first.
fn in_order_of_time<S, E>(streams: Vec<S>) -> impl Stream<Item = S::Item>
where
    S: Stream<Item = Result<messages::LogsLine, E>> + Unpin,
{
    let streams: Vec<_> = streams.into_iter().map(StreamExt::peekable).collect();

    stream::unfold(streams, async |mut streams| {
        let mut heads = Vec::new();
        for (index, stream) in streams.iter_mut().enumerate() {
            if let Some(head) = std::pin::Pin::new(stream).peek().await {
                let at = head
                    .as_ref()
                    .ok()
                    .and_then(|line| Timestamp::parse(&line.at));
                heads.push((at, index));
            }
        }

        let (_, earliest) = heads.into_iter().min()?;
        let line = streams[earliest].next().await?;
        Some((line, streams))
    })
}

/// Formats the replica and node of a log line, plus its container or revision if the line is not
/// read from the engine.
pub(super) fn origin(line: &messages::LogsLine) -> String {
    let note = match (line.failed_revision, line.archived_container.as_str()) {
        (0, "") => String::new(),
        (0, container) => format!(" archived {container}"),
        (revision, _) => format!(" failed in revision {revision}"),
    };
    format!("{}@{}{note}", line.replica, line.host)
}

/// Converts a log line to JSON.
pub(super) fn document(line: &messages::LogsLine) -> Value {
    if line.is_missing {
        return json!({"replica": line.replica, "host": line.host, "missing": line.text});
    }

    let stream = if line.stderr { "stderr" } else { "stdout" };
    let mut document = json!({
        "replica": line.replica, "host": line.host, "at": line.at,
        "stream": stream, "text": line.text,
    });
    if line.failed_revision > 0 {
        document["failed_revision"] = line.failed_revision.into();
    }
    if !line.archived_container.is_empty() {
        document["archived_container"] = line.archived_container.as_str().into();
    }
    document
}

/// Prints the last log lines of the replicas that failed in `revision`.
pub(super) async fn show_failed(context: &Context, deployment: &DeploymentName, revision: u64) {
    let request = messages::LogsRequest {
        deployment: deployment.to_string(),
        tail: Some(SHOWN_LINES),
        failed_revision: Some(revision),
        redact: true,
        ..messages::LogsRequest::default()
    };

    let mut replicas: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let read = async {
        let client = client(&context.global)?;
        let mut lines = Box::pin(client.logs(request).await?);
        while let Some(line) = lines.next().await {
            let line = line?;
            if !line.is_missing {
                let of_replica = replicas.entry(format!("{}@{}", line.replica, line.host));
                of_replica.or_default().push(line.text);
            }
        }
        Ok::<_, Failure>(())
    };
    // Best effort: the reason for the failure is printed even without logs.
    let _ = tokio::time::timeout(READ_TIMEOUT, read).await;

    for (replica, lines) in replicas.iter().take(SHOWN_REPLICAS) {
        context.printer.note(&format!("last lines of {replica}:"));
        for line in lines {
            context.printer.note(&format!("  {line}"));
        }
    }
}
