//! The DNS providers, which the drivers of certificates and of address records share.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::id::Domain;
use jaco_core::ports::DnsProvider;
use tokio::sync::{Mutex, MutexGuard};

use crate::supervisor::{report_progress, without_deadline};

/// The provider of each zone, by its name. Some reject a change while another is in progress.
pub(super) struct ZoneProviders(BTreeMap<Domain, Mutex<Arc<dyn DnsProvider>>>);

impl ZoneProviders {
    pub(super) fn new(providers: &BTreeMap<Domain, Arc<dyn DnsProvider>>) -> Self {
        let guarded = providers
            .iter()
            .map(|(zone, provider)| (zone.clone(), Mutex::new(Arc::clone(provider))));
        Self(guarded.collect())
    }

    pub(super) fn has(&self, zone: &Domain) -> bool {
        self.0.contains_key(zone)
    }

    /// Waits for a turn at the provider of a zone. Returns `None` if the zone has none.
    pub(super) async fn lock(&self, zone: &Domain) -> Option<MutexGuard<'_, Arc<dyn DnsProvider>>> {
        let provider = without_deadline(self.0.get(zone)?.lock()).await;
        report_progress();
        Some(provider)
    }
}
