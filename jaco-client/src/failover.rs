//! Selects the daemon for each call, and moves on to the next one when it fails.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use futures::{Stream, StreamExt};
use jaco_core::error::{Error, ErrorCode};
use serde::de::DeserializeOwned;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::error::CallError;
use crate::transport::convert::{from_status, root_cause};
use crate::transport::json::Json;
use crate::transport::{Reply, connect};

/// The daemons that can serve a client's calls.
pub(crate) struct KnownDaemons {
    channels: Arc<[Channel]>,
    /// Their addresses, for errors.
    target: String,
    /// The number of failovers so far, which selects the channel.
    turn: AtomicUsize,
}

impl KnownDaemons {
    pub(crate) fn new(channels: Arc<[Channel]>, target: &str) -> Arc<Self> {
        Arc::new(Self {
            channels,
            target: target.to_owned(),
            turn: AtomicUsize::new(0),
        })
    }

    pub(crate) fn count(&self) -> usize {
        self.channels.len()
    }

    pub(crate) fn current(self: &Arc<Self>) -> SelectedDaemon {
        SelectedDaemon {
            all: Arc::clone(self),
            turn: self.turn.load(Relaxed),
        }
    }
}

/// The daemon that one call goes to.
#[derive(Clone)]
pub(crate) struct SelectedDaemon {
    all: Arc<KnownDaemons>,
    turn: usize,
}

impl SelectedDaemon {
    pub(crate) fn channel(&self) -> Channel {
        self.all.channels[self.turn % self.all.count()].clone()
    }

    /// Sends later calls to the next daemon, unless a concurrent call has already left this one.
    pub(crate) fn fail_over(&self) {
        self.all.turn.fetch_max(self.turn + 1, Relaxed);
    }

    pub(crate) fn message<T>(&self, answer: Reply<T>) -> Result<T, CallError> {
        let answer = answer.map_err(|status| self.failed(&status))?;
        Ok(answer.into_inner())
    }

    pub(crate) fn messages<T>(
        &self,
        answer: Reply<Streaming<T>>,
    ) -> Result<impl Stream<Item = Result<T, CallError>> + use<T>, CallError> {
        let stream = self.message(answer)?;
        let daemon = self.clone();
        Ok(stream.map(move |item| item.map_err(|status| daemon.failed(&status))))
    }

    pub(crate) fn documents<T: DeserializeOwned + 'static>(
        &self,
        answer: Reply<Streaming<Json<T>>>,
    ) -> Result<impl Stream<Item = Result<T, CallError>> + use<T>, CallError> {
        Ok(self.messages(answer)?.map(|document| parse(&document?)))
    }

    /// Returns the only document of a streamed response, which may arrive long after the headers.
    pub(crate) async fn last_document<T: DeserializeOwned + 'static>(
        &self,
        answer: Reply<Streaming<Json<T>>>,
    ) -> Result<T, CallError> {
        let mut answers = std::pin::pin!(self.documents(answer)?);
        let closed =
            || Err(Error::internal("the daemon closed the connection without a response").into());
        answers.next().await.unwrap_or_else(closed)
    }

    fn failed(&self, status: &Status) -> CallError {
        let error = self.reason(status);
        let is_node_specific = match &error {
            // This daemon may be cut off from the leader, be removed, or have a full disk.
            CallError::Refused(error) => matches!(
                error.code,
                ErrorCode::NoLeader
                    | ErrorCode::QuorumLost
                    | ErrorCode::ClusterUninitialized
                    | ErrorCode::StorageFailed
            ),
            // If no connection was established, all addresses have already been tried.
            _ => connect::was_reached(status),
        };

        if self.all.channels.len() == 1 || !is_node_specific {
            return error;
        }
        self.fail_over();
        CallError::RetryOnOtherNode(Box::new(error))
    }

    fn reason(&self, status: &Status) -> CallError {
        if let Some(error) = from_status(status).or_else(|| connect::connect_error(status).cloned())
        {
            return CallError::Refused(error);
        }

        let reason = root_cause(status);
        if connect::is_untrusted(status) {
            let message = format!("{} is not trusted: {reason}", self.all.target);
            return CallError::Refused(Error::new(ErrorCode::TlsUntrusted, message));
        }

        if matches!(
            status.code(),
            Code::InvalidArgument | Code::OutOfRange | Code::Unimplemented
        ) {
            let message = status.message().to_owned();
            return CallError::Refused(Error::new(ErrorCode::ValidationFailed, message));
        }

        CallError::Unreachable {
            target: self.all.target.clone(),
            reason,
        }
    }
}

pub(crate) fn parse<T: DeserializeOwned>(document: &Json<T>) -> Result<T, CallError> {
    document
        .parse()
        .map_err(|error| Error::internal(error).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::convert::to_status;

    #[tokio::test]
    async fn concurrent_failures_cause_one_failover() {
        let channels = ["a", "b", "c"].map(|socket| connect::unix(socket.into()));
        let daemons = KnownDaemons::new(channels.into(), "a, b, c");
        let codes = [
            ErrorCode::NoLeader,
            ErrorCode::QuorumLost,
            ErrorCode::StorageFailed,
        ];
        let calls = codes.map(|code| (daemons.current(), code));

        for (call, code) in calls {
            let error = call.failed(&to_status(&Error::new(code, "refused")));
            assert!(matches!(error, CallError::RetryOnOtherNode(_)));
        }

        assert_eq!(daemons.current().turn, 1);
    }
}
