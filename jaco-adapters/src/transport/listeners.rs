//! Tracks which listeners are open, closing or failed, and retries the failed ones.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use jaco_core::ingress::listeners::retry_after;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

/// Interval between checks for addresses that have become free or are due for a retry.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A server whose listeners follow its published configuration.
pub(crate) trait Serving {
    /// The identifier of a listener.
    type Key: Copy + Ord;

    fn shared(&self) -> &Mutex<Listeners<Self::Key>>;

    /// Opens and closes listeners to match the most recently published configuration.
    fn reconcile(&self, listeners: &mut Listeners<Self::Key>);

    /// Returns the address that a listener should be bound to.
    fn address(&self, key: Self::Key) -> SocketAddr;

    fn listeners(&self) -> MutexGuard<'_, Listeners<Self::Key>> {
        self.shared().lock()
    }

    /// Returns the address and error of each listener that could not be opened.
    fn failed(&self) -> Vec<(String, String)> {
        let listeners = self.listeners();
        let failed = listeners.failed.iter();
        failed
            .map(|(&key, failed)| (self.address(key).to_string(), failed.why.clone()))
            .collect()
    }
}

/// Retries failed listeners for as long as the server exists. An address can become free without
/// any change to the published configuration.
pub(crate) async fn retry<S: Serving>(server: Weak<S>) {
    let subscribe = |server: Arc<S>| server.listeners().has_work.subscribe();
    let Some(mut has_work) = server.upgrade().map(subscribe) else {
        return;
    };

    while has_work.wait_for(|has_work| *has_work).await.is_ok() {
        tokio::time::sleep(CLOSE_POLL_INTERVAL).await;
        let Some(server) = server.upgrade() else {
            return;
        };
        server.reconcile(&mut server.listeners());
    }
}

/// The listeners of one server, by key.
pub(crate) struct Listeners<K> {
    open: BTreeMap<K, Listening>,
    /// Listeners that were asked to close, but whose loops may still hold their sockets.
    closing: BTreeMap<K, Listening>,
    failed: BTreeMap<K, FailedListener>,
    /// True while a listener has failed or is still closing.
    has_work: watch::Sender<bool>,
}

/// A listener that could not be opened.
struct FailedListener {
    why: String,
    /// Number of consecutive failures.
    times: u32,
    /// Time of the next attempt.
    due: Instant,
}

/// A handle to an open listener.
pub(crate) struct Listening {
    pub(crate) address: SocketAddr,
    /// Set to false to stop the loops, which drop their receivers after their sockets.
    pub(crate) open: watch::Sender<bool>,
}

impl<K> Default for Listeners<K> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            closing: BTreeMap::new(),
            failed: BTreeMap::new(),
            has_work: watch::Sender::new(false),
        }
    }
}

impl<K: Copy + Ord> Listeners<K> {
    /// Closes unwanted listeners and opens missing ones. A listener that is still closing is
    /// reopened by a later call.
    pub(crate) fn reconcile(
        &mut self,
        wanted: &BTreeSet<K>,
        mut open: impl FnMut(K) -> io::Result<Listening>,
    ) {
        self.closing
            .retain(|_, listening| !listening.open.is_closed());
        let unwanted = self.open.extract_if(.., |key, _| !wanted.contains(key));
        for (key, listening) in unwanted {
            let _ = listening.open.send(false);
            self.closing.insert(key, listening);
        }
        self.failed.retain(|key, _| wanted.contains(key));
        for &key in wanted {
            if self.open.contains_key(&key) || self.closing.contains_key(&key) {
                continue;
            }
            let failed = self.failed.get(&key);
            if failed.is_some_and(|failed| Instant::now() < failed.due) {
                continue;
            }
            let times = failed.map_or(1, |failed| failed.times.saturating_add(1));
            match open(key) {
                Ok(listening) => {
                    self.failed.remove(&key);
                    self.open.insert(key, listening);
                }
                Err(error) => {
                    // Retry immediately if a closing listener may still hold the address.
                    let pause = if self.closing.is_empty() {
                        retry_after(times)
                    } else {
                        Duration::ZERO
                    };
                    let failed = FailedListener {
                        why: error.to_string(),
                        times,
                        due: Instant::now() + pause,
                    };
                    self.failed.insert(key, failed);
                }
            }
        }

        self.has_work
            .send_replace(!self.failed.is_empty() || !self.closing.is_empty());
    }

    /// Returns the address of an open listener.
    pub(crate) fn address(&self, key: K) -> Option<SocketAddr> {
        self.open.get(&key).map(|listening| listening.address)
    }
}
