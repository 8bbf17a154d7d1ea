//! Keeps the kernel's forwards of published ports in sync with the table of the ingress.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::health::intervals::{
    FIREWALL_DEBOUNCE, FIREWALL_RETRY_AFTER, RESYNC_INTERVAL,
};
use jaco_core::ports::{Firewall, HostError};
use tokio::sync::watch;

use super::resync::Resync;
use crate::signals::{Signals, WantedForwards};
use crate::supervisor::{LoopSpec, Reconciler};

pub(super) struct PortForwardLoop {
    firewall: Arc<dyn Firewall>,
    signals: Arc<Signals>,
    wanted: watch::Receiver<WantedForwards>,
    resync: Resync,
    /// True if the last attempt has failed, or another program may have changed the rules.
    is_suspect: bool,
}

impl PortForwardLoop {
    pub(super) fn new(firewall: Arc<dyn Firewall>, signals: Arc<Signals>) -> Self {
        Self {
            firewall,
            wanted: signals.wanted_forwards.subscribe(),
            signals,
            resync: Resync::new(),
            is_suspect: false,
        }
    }
}

#[async_trait]
impl Reconciler for PortForwardLoop {
    const SPEC: LoopSpec = LoopSpec {
        retry_after: FIREWALL_RETRY_AFTER,
        ..LoopSpec::new("port_forwards", "firewall")
    };
    type Error = HostError;

    async fn woken(&mut self) {
        tokio::select! {
            biased;
            Ok(()) = self.wanted.changed() => return,
            () = self.firewall.port_rules_changed() => {}
        }
        self.is_suspect = true;
        tokio::time::sleep(FIREWALL_DEBOUNCE).await;
    }

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> Result<Duration, HostError> {
        let wanted = self.wanted.borrow_and_update().clone();
        // The forwards of the previous run stay until the ingress has a table.
        if wanted.version == 0 {
            return Ok(RESYNC_INTERVAL);
        }

        self.is_suspect |= self.resync.is_due() && wanted.forwards.is_some();
        if self.is_suspect || *self.signals.attempted_forwards.borrow() != wanted.version {
            let outcome = self
                .firewall
                .forward_ports(wanted.forwards.as_deref())
                .await;
            self.is_suspect = outcome.is_err();
            self.signals.attempted_forwards.send_replace(wanted.version);
            outcome?;
        }
        Ok(self.resync.left())
    }
}
