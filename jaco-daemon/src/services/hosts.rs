//! Resolves the addresses of members that are identified by a hostname.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use parking_lot::Mutex;

use crate::ports::LocalHost;
use crate::supervisor::report_progress;

/// Timeout of one lookup. Failed lookups are retried later.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// A cache of resolved hostnames, shared by the drivers. Entries stay valid until the next refresh.
pub(crate) struct Hosts {
    resolver: Arc<dyn LocalHost>,
    cache: Mutex<BTreeMap<String, CachedAddress>>,
}

/// The last resolved address of a host.
#[derive(Clone, Copy)]
struct CachedAddress {
    address: IpAddr,
    is_current: bool,
}

impl Hosts {
    pub(crate) fn new(resolver: Arc<dyn LocalHost>) -> Self {
        Self {
            resolver,
            cache: Mutex::default(),
        }
    }

    /// Returns the address of each member's host, resolving those that are not cached.
    pub(crate) async fn addresses(&self, state: &ClusterState) -> BTreeMap<String, IpAddr> {
        for node in state.nodes.values() {
            let host = node.host().trim_matches(['[', ']']);
            if self
                .cache
                .lock()
                .get(host)
                .is_some_and(|cached| cached.is_current)
            {
                continue;
            }

            report_progress();
            // If the lookup fails, keep using the last known address.
            if let Some(address) = look_up(&*self.resolver, host).await {
                let known = CachedAddress {
                    address,
                    is_current: true,
                };
                self.cache.lock().insert(host.to_owned(), known);
            }
        }

        let known = self.cache.lock();
        known
            .iter()
            .map(|(host, cached)| (host.clone(), cached.address))
            .collect()
    }

    /// Marks all entries as stale, so that the next call resolves them again.
    pub(crate) fn refresh(&self) {
        for known in self.cache.lock().values_mut() {
            known.is_current = false;
        }
    }
}

async fn look_up(resolver: &dyn LocalHost, host: &str) -> Option<IpAddr> {
    if let Ok(address) = host.parse() {
        return Some(address);
    }

    let found = tokio::time::timeout(LOOKUP_TIMEOUT, resolver.resolve(host));
    found.await.ok()?.first().copied()
}
