//! A floating address on the link that all hosts share.

use std::time::Duration;

use async_trait::async_trait;
use jaco_core::id::NodeName;
use jaco_core::network::floating::FloatingSettings;
use jaco_core::ports::HostError;
use jaco_core::ports::floating_address::FloatingAddress;
use tokio::time::Instant;

use super::access::HostAccess;
use crate::sim::checks::floating::FloatingLink;

pub(super) struct SimFloatingAddress {
    access: HostAccess,
    settings: FloatingSettings,
}

impl SimFloatingAddress {
    pub(super) fn new(access: HostAccess) -> Self {
        Self {
            access,
            settings: FloatingSettings::new([192, 0, 2, 100].into()),
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut FloatingLink) -> T) -> Result<(), HostError> {
        if let Some(link) = &mut *self.access.cluster.checks.floating.lock()
            && !self.access.daemon.is_dead()
        {
            change(link);
        }
        Ok(())
    }
}

#[async_trait]
impl FloatingAddress for SimFloatingAddress {
    fn settings(&self) -> &FloatingSettings {
        &self.settings
    }

    async fn check(&self) -> Result<(), HostError> {
        Ok(())
    }

    async fn probe(&self) -> Result<Option<String>, HostError> {
        Ok(None)
    }

    async fn hold(&self, lifetime: Duration) -> Result<(), HostError> {
        let name = self.access.host.name.clone();
        self.change(|link| link.leases.insert(name, (Instant::now(), lifetime)))
    }

    async fn announce(&self, node: &NodeName) -> Result<(), HostError> {
        self.change(|link| {
            if link
                .target
                .replace(node.clone())
                .is_some_and(|former| former != *node)
            {
                self.access.cluster.checks.count("address moves");
            }
        })
    }

    async fn release(&self) -> Result<(), HostError> {
        self.change(|link| link.leases.remove(&self.access.host.name))
    }
}
