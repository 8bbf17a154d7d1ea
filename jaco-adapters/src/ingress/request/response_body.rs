//! The body of a response on its way to a client. Nothing is buffered: a frame is read from the
//! upstream when the client can receive it.

use std::pin::Pin;
use std::rc::Weak;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};

use super::client::RequestInProgress;
use crate::ingress::deadline::DeadlineTimer;
use crate::ingress::telemetry::RequestRecord;
use crate::ingress::upstream::pool::Lease;
use crate::ingress::upstream::request_body::Upload;

type BodyError = Box<dyn std::error::Error + Send + Sync>;

/// The body of a response, with the record of its request.
pub(crate) struct ResponseBody {
    source: BodySource,
    record: Option<Box<RequestRecord>>,
}

enum BodySource {
    /// The ingress's own response; none once it was sent.
    Text(Option<Bytes>),
    Upstream(Download),
}

struct Download {
    incoming: Incoming,
    lease: Lease,
    error: Option<hyper::Error>,
    idle: IdleLimit,
    _request: RequestInProgress,
}

/// The limit on the time for which an upstream sends nothing in the middle of a response.
pub(super) struct IdleLimit {
    timeout: Duration,
    /// The request's body. A call is not idle while the client streams it.
    upload: Weak<Upload>,
    waiting_since: Option<Instant>,
    /// Created at the first wait: most bodies arrive with their head.
    timer: Option<DeadlineTimer>,
}

impl IdleLimit {
    pub(super) fn new(timeout: Duration, upload: Weak<Upload>) -> Self {
        Self {
            timeout,
            upload,
            waiting_since: None,
            timer: None,
        }
    }

    fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let since = self.waiting_since.get_or_insert_with(Instant::now);
        if let Some(upload) = self.upload.upgrade() {
            *since = upload.last_read().max(*since);
        }
        let timer = self
            .timer
            .get_or_insert_with(|| DeadlineTimer::new(self.timeout));
        timer.poll(cx, since.checked_add(self.timeout), self.timeout)
    }
}

impl ResponseBody {
    pub(super) fn text(text: Bytes) -> Self {
        BodySource::Text(Some(text)).into()
    }

    pub(super) fn empty() -> Self {
        BodySource::Text(None).into()
    }

    pub(super) fn download(
        incoming: Incoming,
        lease: Lease,
        idle: IdleLimit,
        request: RequestInProgress,
    ) -> Self {
        let download = Download {
            incoming,
            lease,
            error: None,
            idle,
            _request: request,
        };
        BodySource::Upstream(download).into()
    }

    /// Completes the record when the body ends.
    pub(super) fn with_record(mut self, record: Box<RequestRecord>) -> Self {
        self.record = Some(record);
        self
    }
}

impl From<BodySource> for ResponseBody {
    fn from(source: BodySource) -> Self {
        Self {
            source,
            record: None,
        }
    }
}

impl Download {
    fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if let Some(error) = self.error.take() {
            return Poll::Ready(Some(Err(error.into())));
        }
        let frame = self.lease.poll_frame(&mut self.incoming, cx);
        if let Poll::Ready(Some(Err(error))) = frame {
            // hyper closes the connection at once on an error; a pause lets it send what came
            // before.
            self.error = Some(error);
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if frame.is_pending() {
            let expired = self.idle.poll_expired(cx);
            return expired.map(|()| Some(Err("the response body timed out".into())));
        }
        self.idle.waiting_since = None;
        frame.map_err(Into::into)
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = match &mut self.source {
            BodySource::Text(text) => Poll::Ready(text.take().map(|text| Ok(Frame::data(text)))),
            BodySource::Upstream(download) => download.poll_frame(cx),
        };
        if let (Some(record), Poll::Ready(Some(Ok(frame)))) = (&mut self.record, &frame)
            && let Some(data) = frame.data_ref()
        {
            record.bytes += data.len() as u64;
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            BodySource::Text(text) => text.is_none(),
            BodySource::Upstream(download) => download.incoming.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            BodySource::Text(text) => {
                SizeHint::with_exact(text.as_ref().map_or(0, |text| text.len() as u64))
            }
            BodySource::Upstream(download) => download.incoming.size_hint(),
        }
    }
}
