//! Limits the connections of a listener. At the limit, the longest-idle connection is closed.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Each scan caches this fraction (1/n) of the connections, the longest idle, as eviction
/// candidates, so that most evictions need no scan.
const CANDIDATE_DIVISOR: usize = 16;

/// The slots of one listener, or of one worker's listeners.
pub(crate) struct ConnectionSlots {
    size: AtomicUsize,
    /// A logical clock that is incremented on any activity, which avoids reading the real clock.
    /// Concurrent increments may produce the same value.
    activity_counter: AtomicU64,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    last: u64,
    slots: BTreeMap<u64, Arc<ConnectionSlot>>,
    /// Eviction candidates from the last scan, as (last activity, slot number).
    idle: VecDeque<(u64, u64)>,
}

/// The slot of one connection.
#[derive(Default)]
pub(crate) struct ConnectionSlot {
    /// Value of the logical clock at the last read or write.
    last_activity: AtomicU64,
    is_lost: AtomicBool,
    waiting: AtomicWaker,
}

/// A connection that holds a slot, and is aborted if the slot is evicted.
pub struct LimitedStream<S> {
    inner: S,
    slot: Arc<ConnectionSlot>,
    number: u64,
    slots: Arc<ConnectionSlots>,
}

impl ConnectionSlots {
    pub(crate) fn new(size: usize) -> Arc<Self> {
        Arc::new(Self {
            size: AtomicUsize::new(size),
            activity_counter: AtomicU64::new(0),
            taken: Mutex::default(),
        })
    }

    /// Changes the number of slots. Surplus connections are closed when the next one arrives.
    pub(crate) fn resize(&self, size: usize) {
        self.size.store(size, Ordering::Relaxed);
    }

    /// Aborts every open connection.
    pub(crate) fn abort_all(&self) {
        for slot in self.taken.lock().slots.values() {
            slot.abort();
        }
    }

    fn tick(&self) -> u64 {
        let now = self.activity_counter.load(Ordering::Relaxed) + 1;
        self.activity_counter.store(now, Ordering::Relaxed);
        now
    }

    /// Assigns a slot to a connection, evicting others if necessary.
    pub(crate) fn take<S>(self: &Arc<Self>, inner: S) -> LimitedStream<S> {
        let slot = Arc::new(ConnectionSlot::default());
        slot.last_activity.store(self.tick(), Ordering::Relaxed);
        let mut taken = self.taken.lock();
        while taken.slots.len() >= self.size.load(Ordering::Relaxed)
            && let Some(slot) = taken.evict()
        {
            slot.abort();
        }
        taken.last += 1;
        let number = taken.last;
        taken.slots.insert(number, Arc::clone(&slot));
        LimitedStream {
            inner,
            slot,
            number,
            slots: Arc::clone(self),
        }
    }
}

impl Taken {
    /// Removes and returns the slot of the longest-idle connection.
    fn evict(&mut self) -> Option<Arc<ConnectionSlot>> {
        while let Some((last_activity, number)) = self.idle.pop_front() {
            // Skip candidates that have been active since the scan.
            let slot = self.slots.get(&number);
            if slot.is_some_and(|slot| slot.last_activity() == last_activity) {
                return self.slots.remove(&number);
            }
        }
        let slots = self.slots.iter();
        let mut all: Vec<_> = slots
            .map(|(number, it)| (it.last_activity(), *number))
            .collect();
        let few = all.len().div_ceil(CANDIDATE_DIVISOR);
        if few < all.len() {
            all.select_nth_unstable(few);
            all.truncate(few);
        }
        all.sort_unstable();
        self.idle = all.into();
        let (_, number) = self.idle.pop_front()?;
        self.slots.remove(&number)
    }
}

impl ConnectionSlot {
    fn abort(&self) {
        self.is_lost.store(true, Ordering::Release);
        self.waiting.wake();
    }

    /// Returns a value that changes whenever the connection reads or writes.
    pub(crate) fn last_activity(&self) -> u64 {
        self.last_activity.load(Ordering::Relaxed)
    }

    /// Returns `Ready` once the slot has been evicted.
    pub(crate) fn poll_lost(&self, cx: &Context<'_>) -> Poll<()> {
        self.waiting.register(cx.waker());
        if self.is_lost.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }
}

impl<S> Drop for LimitedStream<S> {
    fn drop(&mut self) {
        self.slots.taken.lock().slots.remove(&self.number);
    }
}

impl<S> LimitedStream<S> {
    /// Returns the underlying connection.
    pub(crate) fn get_ref(&self) -> &S {
        &self.inner
    }

    pub(crate) fn get_mut(&mut self) -> &mut S {
        &mut self.inner
    }

    pub(crate) fn slot(&self) -> Arc<ConnectionSlot> {
        Arc::clone(&self.slot)
    }

    fn check(&self) -> io::Result<()> {
        if self.slot.is_lost.load(Ordering::Acquire) {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(())
        }
    }

    /// Records activity if the operation completed, and otherwise registers a wake-up for eviction.
    /// This covers writes too, which block when a client stops reading.
    fn track<T>(&self, cx: &Context<'_>, done: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if done.is_ready() {
            let now = self.slots.tick();
            self.slot.last_activity.store(now, Ordering::Relaxed);
            return done;
        }
        self.slot.waiting.register(cx.waker());
        self.check()?;
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LimitedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check()?;
        let read = Pin::new(&mut self.inner).poll_read(cx, buf);
        self.track(cx, read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LimitedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        let wrote = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.track(cx, wrote)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        let wrote = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.track(cx, wrote)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        match Pin::new(&mut self.inner).poll_flush(cx) {
            // The writes have already been recorded as activity.
            Poll::Ready(flushed) => Poll::Ready(flushed),
            Poll::Pending => self.track(cx, Poll::Pending),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn full_listener_closes_longest_idle_connection() {
        let slots = ConnectionSlots::new(2);
        let mut clients = Vec::new();
        let mut served = Vec::new();
        for _ in 0..2 {
            let (client, server) = duplex(64);
            clients.push(client);
            served.push(slots.take(server));
        }
        clients[0].write_all(b"x").await.expect("sent");
        let mut byte = [0];
        served[0].read_exact(&mut byte).await.expect("heard");
        let (_client, server) = duplex(64);
        served.push(slots.take(server));
        let lost = served[1]
            .read(&mut byte)
            .await
            .map_err(|error| error.kind());
        assert_eq!(lost, Err(io::ErrorKind::ConnectionAborted));
        clients[0].write_all(b"y").await.expect("sent");
        served[0]
            .read_exact(&mut byte)
            .await
            .expect("the connection is still open");
        drop(served);
        assert!(slots.taken.lock().slots.is_empty());
    }

    #[tokio::test]
    async fn blocked_writer_can_be_evicted() {
        let slots = ConnectionSlots::new(1);
        let (_silent, server) = duplex(8);
        let mut stuck = slots.take(server);
        let writing = tokio::spawn(async move { stuck.write_all(&[0; 64]).await });
        tokio::task::yield_now().await;
        let (_client, server) = duplex(8);
        let _other = slots.take(server);
        let ended = tokio::time::timeout(std::time::Duration::from_secs(5), writing).await;
        let ended = ended
            .expect("the writer is woken")
            .expect("the writer does not panic");
        let kind = ended.map_err(|error| error.kind());
        assert_eq!(kind, Err(io::ErrorKind::ConnectionAborted));
    }

    #[tokio::test]
    async fn active_connections_outlive_idle_ones() {
        let slots = ConnectionSlots::new(50);
        let (mut client, server) = duplex(64);
        let mut talker = slots.take(server);
        let mut crowd = std::collections::VecDeque::new();
        for _ in 0..500 {
            client.write_all(b"x").await.expect("sent");
            talker
                .read_exact(&mut [0])
                .await
                .expect("the active connection keeps its slot");
            let (other, server) = duplex(64);
            crowd.push_back((other, slots.take(server)));
            assert!(slots.taken.lock().slots.len() <= 50);
        }
        // Idle connections are evicted in order of arrival.
        for (number, (_, served)) in crowd.iter().enumerate() {
            assert_eq!(served.check().is_err(), number < 500 - 49, "{number}");
        }
    }
}
