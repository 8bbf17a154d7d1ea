//! Streams a request body to an upstream. Nothing is buffered: a frame is read from the client only
//! when the upstream can accept it.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use hyper::ext::on_informational;
use hyper::{Request, StatusCode};
use tokio::time::Sleep;

use super::BodyError;

/// Maximum time to wait for an upstream's `100 Continue`. RFC 9110 (10.1.1) forbids waiting
/// indefinitely.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum time for which the body of a rejected request is read and dropped.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between checks whether the upstream still reads such a body.
const DISCARD_INTERVAL: Duration = Duration::from_millis(10);

/// The body of a request, stored separately from the message so that it survives a failed attempt.
pub(crate) struct Upload {
    body: RefCell<Incoming>,
    begun: Cell<bool>,
    ended: Cell<bool>,
    /// The time at which the client last sent body data.
    last_read: Cell<Instant>,
    gate: Option<ContinueGate>,
    /// The number of bytes that may still be read, or `None` once the limit has been exceeded.
    allowance: Cell<Option<u64>>,
}

/// Delays reading a body that the client sends only after `100 Continue`. The first read makes
/// hyper send that response, so it waits until the upstream has sent `100 Continue` too. The
/// upstream need not send it, so the wait has a timeout.
struct ContinueGate {
    is_open: Arc<AtomicBool>,
    timeout: RefCell<Pin<Box<Sleep>>>,
}

/// The body of one attempt.
pub(crate) enum RequestBody {
    Empty,
    Upload(Rc<Upload>),
}

impl Upload {
    /// Wraps a body. `expects_continue` is true if the client sent `Expect: 100-continue`.
    pub(crate) fn new(body: Incoming, expects_continue: bool) -> Self {
        Self {
            body: RefCell::new(body),
            begun: Cell::new(false),
            ended: Cell::new(false),
            last_read: Cell::new(Instant::now()),
            gate: expects_continue.then(ContinueGate::new),
            allowance: Cell::new(Some(u64::MAX)),
        }
    }

    /// Fails the body after `bytes`. Returns false if its declared length is already larger.
    pub(crate) fn limit(&self, bytes: u64) -> bool {
        self.allowance.set(Some(bytes));
        self.body.borrow().size_hint().lower() <= bytes
    }

    /// Returns true if the body was cut off at its limit.
    pub(crate) fn is_too_large(&self) -> bool {
        self.allowance.get().is_none()
    }

    /// Opens the gate when the upstream responds to an HTTP/2 `request` with `100 Continue`.
    pub(super) fn watch_for_continue(&self, request: &mut Request<RequestBody>) {
        if let Some(gate) = &self.gate {
            let is_open = Arc::clone(&gate.is_open);
            on_informational(request, move |response| {
                if response.status() == StatusCode::CONTINUE {
                    is_open.store(true, Ordering::Relaxed);
                }
            });
        }
    }

    /// Opens the gate, because the upstream has responded with `100 Continue`.
    pub(super) fn allow(&self) {
        if let Some(gate) = &self.gate {
            gate.is_open.store(true, Ordering::Relaxed);
        }
    }

    /// Returns true once part of the body may have been read, after which it cannot be resent.
    pub(crate) fn has_begun(&self) -> bool {
        self.begun.get()
    }

    /// Returns true once the entire body has been read.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.get() || self.body.borrow().is_end_stream()
    }

    /// Reads the rest of a rejected body for a short time. Some HTTP/2 clients lose the response if
    /// their stream is reset while they send.
    pub(crate) async fn discard(self: Rc<Self>) {
        let discard = async {
            while Rc::strong_count(&self) > 1 {
                tokio::time::sleep(DISCARD_INTERVAL).await;
            }

            let mut next =
                |cx: &mut Context<'_>| Pin::new(&mut *self.body.borrow_mut()).poll_frame(cx);
            while let Some(Ok(_)) = poll_fn(&mut next).await {}
        };
        let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard).await;
    }

    /// Returns the time at which the client last sent body data.
    pub(crate) fn last_read(&self) -> Instant {
        self.last_read.get()
    }
}

impl ContinueGate {
    fn new() -> Self {
        Self {
            is_open: Arc::default(),
            timeout: RefCell::new(Box::pin(tokio::time::sleep(CONTINUE_TIMEOUT))),
        }
    }

    /// Polls until the gate is open. Opening needs no waker, because the upstream connection reads
    /// and writes in the same poll.
    fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_open.load(Ordering::Relaxed) {
            return Poll::Ready(());
        }
        self.timeout.borrow_mut().as_mut().poll(cx)
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Self::Upload(upload) = &*self else {
            return Poll::Ready(None);
        };
        if let Some(gate) = &upload.gate {
            ready!(gate.poll(cx));
        }
        upload.begun.set(true);
        let frame = Pin::new(&mut *upload.body.borrow_mut()).poll_frame(cx);
        if frame.is_ready() {
            upload.last_read.set(Instant::now());
        }
        let is_last = match &frame {
            Poll::Ready(Some(Ok(frame))) => frame.is_trailers(),
            other => matches!(other, Poll::Ready(None)),
        };
        if is_last {
            upload.ended.set(true);
        }
        if let Poll::Ready(Some(Ok(frame))) = &frame
            && let Some(data) = frame.data_ref()
        {
            let allowance = &upload.allowance;
            allowance.set(
                allowance
                    .get()
                    .and_then(|it| it.checked_sub(data.len() as u64)),
            );
            if upload.is_too_large() {
                return Poll::Ready(Some(Err("the request body is too large".into())));
            }
        }
        frame.map_err(Into::into)
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Upload(upload) => upload.body.borrow().is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Empty => SizeHint::with_exact(0),
            Self::Upload(upload) => upload.body.borrow().size_hint(),
        }
    }
}
