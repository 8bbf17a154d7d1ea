//! Tracks a client's activity and computes its timeouts.

use std::cell::Cell;
use std::time::Instant;

use crate::ingress::limits::IngressLimits;

/// The state of one client connection.
pub(crate) struct Activity {
    /// Number of requests whose response has not ended.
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

    /// Returns true while the client is waiting for a response.
    pub(crate) fn awaits_response(&self) -> bool {
        self.requests.get() > 0
    }

    /// Records that the client sent bytes. `in_head` is true if they are part of an incomplete
    /// request head.
    pub(crate) fn received(&self, in_head: bool) {
        self.stalled_since.set(None);
        if !in_head {
            self.head_since.set(None);
        } else if self.head_since.get().is_none() {
            self.head_since.set(Some(Instant::now()));
        }
    }

    /// Records that the client accepted bytes.
    pub(crate) fn sent(&self) {
        self.stalled_since.set(None);
    }

    /// Records that the client is not reading its response, or is not sending an expected body.
    pub(crate) fn stalled(&self) {
        if self.stalled_since.get().is_none() {
            self.stalled_since.set(Some(Instant::now()));
        }
    }

    /// Returns the time at which the client times out, or `None` while it is waiting for a
    /// response.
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
