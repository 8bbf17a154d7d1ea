//! The addresses of the members' hosts, for members that are known by a name.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use parking_lot::Mutex;

use crate::daemon::supervisor::report_progress;

/// A name that does not resolve in this time is tried again later.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Looked up once, until forgotten; shared by the drivers that need them.
#[derive(Default)]
pub(crate) struct Hosts(Mutex<BTreeMap<String, Known>>);

/// The last answer for a host.
#[derive(Clone, Copy)]
struct Known {
    address: IpAddr,
    is_current: bool,
}

impl Hosts {
    /// The addresses of the members' hosts, by host. Looks up those that were not looked up yet.
    pub(crate) async fn addresses(&self, state: &ClusterState) -> BTreeMap<String, IpAddr> {
        for node in state.nodes.values() {
            let host = node.host().trim_matches(['[', ']']);
            if self.0.lock().get(host).is_some_and(|it| it.is_current) {
                continue;
            }
            report_progress();
            // While the name server is down, the last known address is used.
            if let Some(address) = look_up(host).await {
                let known = Known {
                    address,
                    is_current: true,
                };
                self.0.lock().insert(host.to_owned(), known);
            }
        }
        let known = self.0.lock();
        let all = known.iter();
        all.map(|(host, it)| (host.clone(), it.address)).collect()
    }

    /// Looks all of them up again next time.
    pub(crate) fn refresh(&self) {
        for known in self.0.lock().values_mut() {
            known.is_current = false;
        }
    }
}

async fn look_up(host: &str) -> Option<IpAddr> {
    if let Ok(address) = host.parse() {
        return Some(address);
    }
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((host, 0)));
    let mut found = found.await.ok()?.ok()?;
    found.next().map(|address| address.ip())
}
