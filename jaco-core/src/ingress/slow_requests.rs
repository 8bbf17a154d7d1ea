//! The latest slow requests that one node's ingress has served.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// Duration from which a request counts as slow.
pub const SLOW_AFTER: Duration = Duration::from_secs(1);
/// Number of slow requests that a node keeps.
const KEPT_REQUESTS: usize = 1_000;
/// Methods and paths are truncated to this many bytes.
const MAX_TEXT: usize = 200;

/// A request whose response ended after [`SLOW_AFTER`] or later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowRequest {
    /// The time at which the response ended.
    pub at: Timestamp,
    /// The domain and path of the route.
    pub route: String,
    /// The method, which is empty if the access log is off.
    pub method: String,
    /// The path without the query, which is empty if the access log is off.
    pub path: String,
    pub status: u16,
    pub millis: u64,
}

/// A ring of slow requests.
#[derive(Clone, Debug, Default)]
pub struct SlowRequests(VecDeque<SlowRequest>);

impl SlowRequests {
    /// Adds a request, and drops the oldest one if the ring is full.
    pub fn add(&mut self, mut request: SlowRequest) {
        for text in [&mut request.method, &mut request.path] {
            text.truncate(text.floor_char_boundary(MAX_TEXT));
            text.shrink_to_fit();
        }
        if self.0.len() == KEPT_REQUESTS {
            self.0.pop_front();
        }
        self.0.push_back(request);
    }

    /// Returns the requests, oldest first.
    pub fn list(&self) -> Vec<SlowRequest> {
        self.0.iter().cloned().collect()
    }
}
