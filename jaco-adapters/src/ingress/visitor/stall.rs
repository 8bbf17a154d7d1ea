//! HTTP/2 clients that stop receiving: a stream whose client has had no room for a frame for too
//! long is reset, which frees its upstream (spec 08, limits).
//!
//! For HTTP/1.1 the client's stream does this. In HTTP/2 a stream waits inside hyper, for room or
//! for the upstream, and only its body can tell which: it waits for room when hyper has received a
//! frame and does not ask for the next.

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

/// Frames are split into pieces of this size, as HTTP/2 sends them: a client that receives one is
/// slow, but not stalled.
const PIECE: usize = 16 * 1024;

thread_local! {
    /// The stream whose task is running; hyper calls the service within it.
    static RUNNING: RefCell<Option<Rc<StreamState>>> = const { RefCell::new(None) };
}

/// What the task of a stream and its response's body share.
#[derive(Default)]
struct StreamState {
    /// Since when a frame has waited for room.
    waiting_since: Cell<Option<Instant>>,
}

/// Runs the streams of a connection on the worker's own thread.
#[derive(Clone, Copy)]
pub(super) struct StreamExecutor {
    /// How long a client may receive nothing.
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
    /// Made by the first wait for room.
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

/// A response's body that knows whether its client receives it.
pub(super) struct WatchedBody {
    body: ResponseBody,
    /// What is left of the body's last frame.
    rest: Bytes,
    stream: Option<Rc<StreamState>>,
}

impl WatchedBody {
    /// Must be called within the task of the stream.
    pub(super) fn new(body: ResponseBody) -> Self {
        Self {
            body,
            rest: Bytes::new(),
            stream: RUNNING.with_borrow(Clone::clone),
        }
    }

    /// The first piece of a frame; the others are kept.
    fn piece(&mut self, frame: Frame<Bytes>) -> Frame<Bytes> {
        frame.map_data(|mut data| {
            if data.len() > PIECE {
                self.rest = data.split_off(PIECE);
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
        let frame = frame.map_ok(|frame| self.piece(frame));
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
