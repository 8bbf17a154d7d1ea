//! Holds TLS handshakes while the daemon obtains a certificate on demand.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use jaco_core::id::Domain;
use jaco_core::ingress::approval::{HANDSHAKE_WAIT, MAX_WAITING_HOSTS};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

/// The hosts for which handshakes are waiting.
pub(crate) struct WaitingHandshakes {
    /// Dropping a sender ends the wait for its host.
    hosts: Mutex<HashMap<Domain, watch::Sender<()>>>,
    new_hosts: mpsc::UnboundedSender<Domain>,
    announced: tokio::sync::Mutex<mpsc::UnboundedReceiver<Domain>>,
}

impl WaitingHandshakes {
    pub(super) fn new() -> Self {
        let (new_hosts, announced) = mpsc::unbounded_channel();
        Self {
            hosts: Mutex::default(),
            new_hosts,
            announced: announced.into(),
        }
    }

    /// Waits until `host` is resumed or the time is up. Returns at once if too many hosts wait.
    pub(super) async fn wait(&self, host: &str) {
        if let Some(mut resumed) = self.join(Domain::new(host.to_ascii_lowercase())) {
            let _ = tokio::time::timeout(HANDSHAKE_WAIT, resumed.changed()).await;
        }
    }

    fn join(&self, host: Domain) -> Option<watch::Receiver<()>> {
        let mut hosts = self.hosts.lock();
        let is_full = hosts.len() >= MAX_WAITING_HOSTS;
        match hosts.entry(host) {
            Entry::Occupied(known) => Some(known.get().subscribe()),
            Entry::Vacant(_) if is_full => None,
            Entry::Vacant(new) => {
                self.new_hosts.send(new.key().clone()).ok()?;
                Some(new.insert(watch::Sender::new(())).subscribe())
            }
        }
    }

    pub(super) async fn next_host(&self) -> Domain {
        match self.announced.lock().await.recv().await {
            Some(host) => host,
            None => std::future::pending().await,
        }
    }

    pub(super) fn resume(&self, host: &Domain) {
        self.hosts.lock().remove(host);
    }
}
