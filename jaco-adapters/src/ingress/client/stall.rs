//! Resets HTTP/2 streams whose client has stopped reading for too long, which frees their
//! upstreams.
//!
//! For HTTP/1.1, `ClientStream` does this. An HTTP/2 stream waits inside hyper, either for
//! flow-control capacity or for the upstream, and only its body can distinguish the two: it is
//! waiting for capacity if hyper has taken a frame and does not poll for the next.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use hyper::rt::Executor;
use tokio::time::Sleep;

use crate::ingress::request::ResponseBody;

/// Frames are split into chunks of the size that HTTP/2 sends, so that a slow client still shows
/// progress and is not treated as stalled.
const CHUNK_SIZE: usize = 16 * 1024;

thread_local! {
    /// The stream whose task is currently running. hyper calls the service within that task.
    static RUNNING: RefCell<Option<Rc<StreamState>>> = const { RefCell::new(None) };
}

/// State shared by the task of a stream and its response body.
#[derive(Default)]
struct StreamState {
    /// The time since which a frame has been waiting for flow-control capacity.
    waiting_since: Cell<Option<Instant>>,
}

/// An executor that runs the streams of a connection on the worker's own thread.
#[derive(Clone, Copy)]
pub(super) struct StreamExecutor {
    /// Maximum time for which a client may read nothing.
    pub(super) stall_timeout: Duration,
}

impl<F: Future + 'static> Executor<F> for StreamExecutor {
    fn execute(&self, future: F) {
        tokio::task::spawn_local(StreamTask {
            future: Box::pin(future),
            stream: Rc::default(),
            stall_timeout: self.stall_timeout,
            timer: None,
        });
    }
}

/// The task of one stream. Dropping its future resets the stream.
struct StreamTask<F> {
    future: Pin<Box<F>>,
    stream: Rc<StreamState>,
    stall_timeout: Duration,
    /// Created on the first wait for capacity.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<F: Future> Future for StreamTask<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let task = self.get_mut();
        let outer = RUNNING.replace(Some(Rc::clone(&task.stream)));
        let done = task.future.as_mut().poll(cx);
        RUNNING.replace(outer);
        if done.is_ready() {
            return Poll::Ready(());
        }
        let Some(due) = task
            .stream
            .waiting_since
            .get()
            .and_then(|it| it.checked_add(task.stall_timeout))
        else {
            return Poll::Pending;
        };
        let timer = task
            .timer
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(due.into())));
        if timer.deadline() != due.into() {
            timer.as_mut().reset(due.into());
        }
        timer.as_mut().poll(cx)
    }
}

/// A response body that tracks whether the client is reading it.
pub(super) struct WatchedBody {
    body: ResponseBody,
    /// The unsent remainder of the last frame.
    rest: Bytes,
    stream: Option<Rc<StreamState>>,
}

impl WatchedBody {
    /// Wraps a body. Must be called within the task of the stream.
    pub(super) fn new(body: ResponseBody) -> Self {
        Self {
            body,
            rest: Bytes::new(),
            stream: RUNNING.with_borrow(Clone::clone),
        }
    }

    /// Returns the first chunk of a frame and stores the remainder.
    fn chunk(&mut self, frame: Frame<Bytes>) -> Frame<Bytes> {
        frame.map_data(|mut data| {
            if data.len() > CHUNK_SIZE {
                self.rest = data.split_off(CHUNK_SIZE);
            }
            data
        })
    }
}

impl HttpBody for WatchedBody {
    type Data = Bytes;
    type Error = <ResponseBody as HttpBody>::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = if self.rest.is_empty() {
            Pin::new(&mut self.body).poll_frame(cx)
        } else {
            Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.rest)))))
        };
        let frame = frame.map_ok(|frame| self.chunk(frame));
        if let Some(stream) = &self.stream {
            let has_frame = matches!(frame, Poll::Ready(Some(Ok(_))));
            stream.waiting_since.set(has_frame.then(Instant::now));
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.len() as u64;
        let body = self.body.size_hint();
        let mut hint = SizeHint::new();
        hint.set_lower(body.lower() + rest);
        if let Some(upper) = body.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}
