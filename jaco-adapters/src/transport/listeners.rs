//! Tracks which listeners are open, which are closing and which could not be opened, and retries
//! the latter.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Weak;
use std::time::{Duration, Instant};

use jaco_core::node::listeners::retry_after;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

/// How often it is looked whether an address has become free, or is due to be tried again.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A server whose listeners follow what is published.
pub(crate) trait Serving {
    /// What a listener is for.
    type Key: Copy + Ord;

    fn shared(&self) -> &Mutex<Listeners<Self::Key>>;

    /// Opens and closes as what was published last asks for.
    fn reconcile(&self, listeners: &mut Listeners<Self::Key>);

    /// Where a listener is, or should be.
    fn address(&self, key: Self::Key) -> SocketAddr;

    fn listeners(&self) -> MutexGuard<'_, Listeners<Self::Key>> {
        self.shared().lock()
    }

    /// Those that could not be opened, with the reason, by address.
    fn failed(&self) -> Vec<(String, String)> {
        let listeners = self.listeners();
        let failed = listeners.failed.iter();
        failed
            .map(|(&key, failed)| (self.address(key).to_string(), failed.why.clone()))
            .collect()
    }
}

/// Tries again for as long as the server exists what did not succeed: whoever held an address
/// may have gone, and what was published does not change for that.
pub(crate) async fn retry<S: Serving>(server: Weak<S>) {
    loop {
        tokio::time::sleep(CLOSE_POLL_INTERVAL).await;
        let Some(server) = server.upgrade() else {
            return;
        };
        let mut listeners = server.listeners();
        if listeners.unfinished() {
            server.reconcile(&mut listeners);
        }
    }
}

/// The listeners of one server, by what they are for.
pub(crate) struct Listeners<K> {
    open: BTreeMap<K, Listening>,
    /// Told to close; the loops hold their sockets for a moment longer.
    closing: BTreeMap<K, Listening>,
    failed: BTreeMap<K, FailedListener>,
}

/// One that could not be opened.
struct FailedListener {
    why: String,
    /// Times in a row.
    times: u32,
    /// When it is tried again.
    due: Instant,
}

/// One open listener.
pub(crate) struct Listening {
    pub(crate) address: SocketAddr,
    /// The loops end when this is false, and drop their receivers after their sockets.
    pub(crate) open: watch::Sender<bool>,
}

impl<K> Default for Listeners<K> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            closing: BTreeMap::new(),
            failed: BTreeMap::new(),
        }
    }
}

impl<K: Copy + Ord> Listeners<K> {
    /// Closes what is not wanted and opens what is missing. An address that is still closing
    /// is opened by a later call.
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
                    // A listener that is still closing may hold the address for a moment.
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
    }

    /// Something is to be done that could not be done at once.
    fn unfinished(&self) -> bool {
        !self.failed.is_empty() || !self.closing.is_empty()
    }

    /// Where a listener is.
    pub(crate) fn address(&self, key: K) -> Option<SocketAddr> {
        self.open.get(&key).map(|listening| listening.address)
    }
}
