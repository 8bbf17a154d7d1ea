//! What a client is doing, and when it has been too slow (spec 08, limits).

use std::cell::Cell;
use std::time::Instant;

use crate::ingress::limits::IngressLimits;

/// The state of one client connection.
pub(crate) struct Activity {
    /// Requests received whose response has not ended.
    requests: Cell<u32>,
    idle_since: Cell<Instant>,
    head_since: Cell<Option<Instant>>,
    stalled_since: Cell<Option<Instant>>,
}

impl Activity {
    pub(super) fn new() -> Self {
        Self {
            requests: Cell::new(0),
            idle_since: Cell::new(Instant::now()),
            head_since: Cell::new(None),
            stalled_since: Cell::new(None),
        }
    }

    pub(super) fn request_began(&self) {
        self.requests.set(self.requests.get() + 1);
    }

    pub(crate) fn response_ended(&self) {
        self.requests.set(self.requests.get().saturating_sub(1));
        self.idle_since.set(Instant::now());
    }

    /// True while the client waits for a response.
    pub(crate) fn awaits_response(&self) -> bool {
        self.requests.get() > 0
    }

    /// The client sent bytes; `in_head` if the head that they belong to is not complete.
    pub(crate) fn received(&self, in_head: bool) {
        self.stalled_since.set(None);
        if !in_head {
            self.head_since.set(None);
        } else if self.head_since.get().is_none() {
            self.head_since.set(Some(Instant::now()));
        }
    }

    /// The client received bytes.
    pub(crate) fn sent(&self) {
        self.stalled_since.set(None);
    }

    /// The client does not receive its response, or does not send the body that is expected.
    pub(crate) fn stalled(&self) {
        if self.stalled_since.get().is_none() {
            self.stalled_since.set(Some(Instant::now()));
        }
    }

    /// When the client will have been too slow; none while it waits for a response.
    pub(crate) fn due(&self, limits: &IngressLimits) -> Option<Instant> {
        let (since, limit) = match (self.stalled_since.get(), self.head_since.get()) {
            (Some(stalled), _) => (stalled, limits.idle),
            _ if self.awaits_response() => return None,
            (None, Some(head)) => (head, limits.header_read),
            (None, None) => (self.idle_since.get(), limits.idle),
        };
        since.checked_add(limit)
    }
}
