//! The `Watch` and `Audit` services, which stream documents as the state changes.
//!
//! If a stream's token is revoked or expires, the stream ends with `token_revoked` within a second.

use jaco_client::transport::convert::{JsonReply, answer, document, invalid};
use jaco_core::access::view::audit::{AuditFilter, AuditLog, AuditRow};
use jaco_core::id::{DeploymentName, ServiceName};
use jaco_core::status::overview;
use jaco_core::time::Timestamp;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, async_trait};

use super::{Api, non_empty, refuse};
use crate::transport::Reply;
use crate::transport::json::Json;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::audit_server::Audit;
use crate::transport::proto::v1::watch_server::Watch;

pub(super) type JsonStream<T> = ReceiverStream<Result<Json<T>, Status>>;

/// Number of documents buffered for a slow reader before the stream stops reading new states.
const BUFFERED_MESSAGES: usize = 4;

#[async_trait]
impl Watch for Api {
    type StatusStream = JsonStream<overview::StatusReport>;

    async fn status(&self, request: Request<proto::StatusRequest>) -> Reply<Self::StatusStream> {
        let (caller, request) = self.authenticated(request)?;
        let deployment: Option<DeploymentName> = non_empty(request.deployment);
        let service: Option<ServiceName> = non_empty(request.service);
        let api = self.clone();
        let (sender, receiver) = mpsc::channel(BUFFERED_MESSAGES);
        tokio::spawn(async move {
            let (mut last, mut seen) = (None, None);
            let mut was_cut_off = false;
            while let Some(state) = api.next_visible_state(&caller, &sender, seen).await {
                let consensus = api.control_plane.consensus();
                // Nothing has changed; this wake-up only checked the token.
                if seen == Some(state.index) && was_cut_off == consensus.is_cut_off() {
                    continue;
                }
                seen = Some(state.index);
                was_cut_off = consensus.is_cut_off();

                let next =
                    overview::report(&state, &consensus, deployment.as_ref(), service.as_ref())
                        .map_err(refuse)
                        .and_then(|report| document(&report));
                if last.as_ref() != next.as_ref().ok() {
                    last = next.as_ref().ok().cloned();
                    let is_last = next.is_err();
                    if sender.send(next).await.is_err() || is_last {
                        return;
                    }
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

#[async_trait]
impl Audit for Api {
    type FollowStream = JsonStream<AuditRow>;

    async fn list(&self, request: Request<proto::AuditRequest>) -> JsonReply<AuditLog> {
        let (caller, request) = self.authenticated(request)?;
        let filter = filter(&request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        let events = filter.events(&state, 0);
        answer(&AuditLog { events })
    }

    async fn follow(&self, request: Request<proto::AuditRequest>) -> Reply<Self::FollowStream> {
        let (caller, request) = self.authenticated(request)?;
        let filter = filter(&request)?;
        let api = self.clone();
        let (sender, receiver) = mpsc::channel(BUFFERED_MESSAGES);
        tokio::spawn(async move {
            let mut seen = None;
            while let Some(state) = api.next_visible_state(&caller, &sender, seen).await {
                let after = seen.replace(state.index).unwrap_or_default();
                for event in filter.events(&state, after) {
                    if sender.send(document(&event)).await.is_err() {
                        return;
                    }
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

/// Parses an RFC 3339 time. Returns `None` for an empty string.
pub(super) fn time(field: &str, text: &str) -> Result<Option<Timestamp>, Status> {
    let wrong = || invalid(field, format!("\"{text}\" is not an RFC 3339 time"));
    let read = || Timestamp::parse(text).ok_or_else(wrong);
    (!text.is_empty()).then(read).transpose()
}

fn filter(request: &proto::AuditRequest) -> Result<AuditFilter, Status> {
    let since = time("since", &request.since)?;

    AuditFilter::new(since, &request.types).map_err(refuse)
}
