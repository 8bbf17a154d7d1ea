//! The console's read API: documents in the `-o json` format, and service logs.

use futures::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use hyper::{Response, StatusCode};
use jaco_client::{GetQuery, messages};
use jaco_core::error::{Error, ErrorCode};
use serde_json::{Value, json};

use super::Console;
use super::page::{self, PageBody};
use crate::Failure;
use crate::commands::logs;
use crate::commands::target::since_argument;
use crate::connection::poll;
use crate::printer::sorted;

/// Number of existing lines to send when a log is opened.
const TAIL: u32 = 300;

impl Console {
    /// Returns the document at the API path `what`.
    pub(super) async fn read(&self, what: &[&str]) -> Result<Value, Failure> {
        let client = &self.client;
        let now = messages::ReadRequest { consistent: false };
        match *what {
            ["cluster"] => sorted(&poll(|| client.status_of_member(now)).await?),
            ["doctor"] => sorted(&poll(|| client.diagnose(now)).await?),
            ["rights"] => sorted(&poll(|| client.own_rights(messages::Empty {})).await?),
            ["status"] => {
                sorted(&poll(|| client.status(messages::StatusRequest::default())).await?)
            }
            ["top"] => sorted(&poll(|| client.top(now)).await?),
            ["usage"] => Ok(json!(*self.usage.lock())),
            ["audit", since] => {
                let request = messages::AuditRequest {
                    since: since_argument(Some(since))?,
                    ..messages::AuditRequest::default()
                };
                sorted(&poll(|| client.audit(request.clone())).await?)
            }
            ["history", deployment] => {
                let request = messages::NameRequest {
                    name: deployment.to_owned(),
                    consistent: false,
                };
                sorted(&poll(|| client.history(request.clone())).await?)
            }
            ["deployment", name] => {
                sorted(&poll(|| client.get_deployment(GetQuery::named(name))).await?)
            }
            ["replica", name] => sorted(&poll(|| client.get_replica(GetQuery::named(name))).await?),
            _ => {
                let message = format!("unknown console resource {}", what.join("/"));
                Err(Error::new(ErrorCode::ValidationFailed, message).into())
            }
        }
    }

    /// Streams a service's log as one JSON document per line. Starts at `since` if it is set, and
    /// with the last [`TAIL`] lines otherwise.
    pub(super) async fn logs(
        &self,
        deployment: &str,
        service: &str,
        since: Option<&str>,
    ) -> Response<PageBody> {
        let since = match since_argument(since) {
            Ok(since) => since,
            Err(failure) => return page::document(Err(failure)),
        };

        let request = messages::LogsRequest {
            deployment: deployment.to_owned(),
            service: service.to_owned(),
            follow: true,
            tail: since.is_empty().then_some(TAIL),
            since,
            ..messages::LogsRequest::default()
        };
        let lines = match poll(|| self.client.logs(request.clone())).await {
            Ok(lines) => lines,
            Err(failure) => return page::document(Err(failure)),
        };

        let frames = lines.map(|line| {
            let document = match line {
                Ok(line) => logs::document(&line),
                Err(error) => Failure::from(error).document(),
            };
            Ok(Frame::data(Bytes::from(format!("{document}\n"))))
        });
        let body = StreamBody::new(frames).boxed_unsync();
        page::response(StatusCode::OK, page::JSON, body)
    }
}
