//! The driver that notifies the receivers while this node has no leader.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::health::notify::alone::LoneIncident;
use jaco_core::node::health::intervals::{ALONE_INTERVAL, RESYNC_INTERVAL};
use tokio::time::Instant;

use crate::member::LocalMember;
use crate::services::durable_file::DurableFile;
use crate::services::notifier::{DeliveryError, Notifier};
use crate::supervisor::{LoopSpec, Reconciler, Wake, report_progress};

/// The file in the data directory that holds the incident.
pub(super) const FILE: &str = "lone-incident.json";

pub(super) struct LoneNoticeLoop {
    pub(super) member: LocalMember,
    pub(super) notifier: Arc<Notifier>,
    pub(super) path: PathBuf,
    pub(super) alone_since: Option<Instant>,
}

#[async_trait]
impl Reconciler for LoneNoticeLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        ..LoopSpec::new("lone_notices", "cluster")
    };
    type Error = io::Error;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> io::Result<Duration> {
        let member = &self.member;
        let is_alone = member.consensus.status().is_cut_off();
        self.alone_since = is_alone.then(|| self.alone_since.unwrap_or_else(Instant::now));
        if state.notifications.receivers.is_empty() {
            return Ok(ALONE_INTERVAL);
        }

        let now = member.clock.now();
        let alone_for = self.alone_since.map(|since| since.elapsed());
        let fork = member.consensus.fork();
        let file = DurableFile::<LoneIncident>::open(&member.files, self.path.clone())?;
        file.update(|incident| incident.observe(&member.name, alone_for, fork.as_ref(), now))?;

        let mut interval = ALONE_INTERVAL;
        for (name, receiver) in &state.notifications.receivers {
            let Some(message) = file.read(|incident| incident.message(state, name, now)) else {
                continue;
            };

            report_progress();
            match self
                .notifier
                .send_or_defer(name, &receiver.address_sealed, message, now)
                .await
            {
                Ok(()) => file.update(|incident| incident.record_delivery(name))?,
                // The notifier retries only the recipients that lack the message.
                Err(error @ DeliveryError::Partial(_)) => {
                    tracing::warn!(subsystem = "cluster", %name, %error, "failed to notify");
                    file.update(|incident| incident.record_delivery(name))?;
                }
                Err(error) => {
                    tracing::warn!(subsystem = "cluster", %name, %error, "failed to notify");
                    interval = RESYNC_INTERVAL;
                }
            }
        }
        Ok(interval)
    }
}
