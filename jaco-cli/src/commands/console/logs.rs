//! Streams logs to the console's page, or into a download.

use futures::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use hyper::{Response, StatusCode};
use jaco_client::{CallError, Client, messages};
use jaco_core::error::{Error, ErrorCode};
use serde::Deserialize;

use super::page::{self, PageBody};
use crate::Failure;
use crate::commands::logs::{document, origin};
use crate::commands::target::{TimeFlags, target, time_field};
use crate::connection::poll;
use crate::printer::plain;

/// The query of a request. The names are those of the flags of `jaco logs`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ConsoleLogQuery {
    target: String,
    follow: bool,
    previous: bool,
    since: Option<String>,
    until: Option<String>,
    grep: String,
    tail: Option<u32>,
    failed_revision: Option<u64>,
    /// True for plain text instead of one JSON document per line.
    download: bool,
}

pub(super) async fn stream(client: &Client, query: &str) -> Result<Response<PageBody>, Failure> {
    let query: ConsoleLogQuery = serde_urlencoded::from_str(query)
        .map_err(|error| Error::new(ErrorCode::ValidationFailed, error.to_string()))?;
    let (deployment, service) = target(Some(&query.target));
    let range = TimeFlags::parse(query.since.as_deref(), query.until.as_deref())?;

    let request = messages::LogsRequest {
        deployment,
        service,
        follow: query.follow,
        previous: query.previous,
        since: time_field(range.since),
        until: time_field(range.until),
        pattern: query.grep,
        tail: query.tail,
        failed_revision: query.failed_revision,
        redact: false,
    };
    let lines = poll(|| client.logs(request.clone())).await?;

    let (kind, format): (_, fn(_) -> String) = if query.download {
        (page::PLAIN, as_text)
    } else {
        (page::JSON, as_json)
    };
    let frames = lines.map(move |line| Ok(Frame::data(Bytes::from(format(line) + "\n"))));
    let body = StreamBody::new(frames).boxed_unsync();
    Ok(page::response(StatusCode::OK, kind, body))
}

fn as_json(line: Result<messages::LogsLine, CallError>) -> String {
    match line {
        Ok(line) => document(&line).to_string(),
        Err(error) => Failure::from(error).document().to_string(),
    }
}

fn as_text(line: Result<messages::LogsLine, CallError>) -> String {
    plain(&match line {
        Ok(line) if line.is_missing => format!("[{}] unavailable: {}", origin(&line), line.text),
        Ok(line) => format!("[{}] {} {}", origin(&line), line.at, line.text),
        Err(error) => format!("this log is incomplete: {error}"),
    })
}
