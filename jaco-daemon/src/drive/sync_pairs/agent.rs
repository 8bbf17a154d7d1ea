//! The state and the services that the work on a primary shares with that on a standby.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::sync_pair::SyncEvent;
use jaco_core::cluster::volume_copies::CopyEvent;
use jaco_core::ports::{NodeApi, Sealer};
use jaco_core::random::Ids;
use jaco_core::volumes::OwnedVolume;
use jaco_core::volumes::sync_pair::watch::PairMember;
use tokio::time::{Instant, timeout};

use crate::member::LocalMember;
use crate::services::copy_error::CopyError;
use crate::services::postgres::pair::{PairServer, PairSession};
use crate::services::volume_locks::VolumeLocks;

/// Maximum time for a report. The next reading repeats it.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct PairServices {
    pub(crate) member: LocalMember,
    pub(crate) node: Arc<dyn NodeApi>,
    pub(crate) sealer: Arc<dyn Sealer>,
    pub(crate) ids: Arc<dyn Ids>,
    pub(crate) locks: Arc<VolumeLocks>,
}

impl PairServices {
    /// Tries once to record an event.
    pub(super) async fn report(
        &self,
        (deployment, volume): &OwnedVolume,
        attempt: u64,
        event: SyncEvent,
    ) {
        let event = CopyEvent::Sync {
            volume: volume.clone(),
            attempt,
            event,
        };
        let command = self.member.copy_report(deployment, event);

        let _ = timeout(REPORT_TIMEOUT, self.member.write(command)).await;
    }
}

/// The access to one container of a pair.
pub(super) struct PairAgent<'a> {
    pub(super) services: &'a PairServices,
    pub(super) own: &'a PairMember,
    pub(super) server: PairServer<'a>,
    pub(super) session: Option<PairSession>,
    pub(super) started_at: Instant,
}

impl<'a> PairAgent<'a> {
    pub(super) fn new(services: &'a PairServices, own: &'a PairMember) -> Self {
        Self {
            services,
            own,
            server: PairServer {
                containers: services.node.containers(),
                replica: &own.replica,
            },
            session: None,
            started_at: Instant::now(),
        }
    }

    /// Returns the open session or a new one, or `None` while the server starts.
    pub(super) async fn session(&mut self) -> Result<Option<&mut PairSession>, CopyError> {
        if self.session.is_none() {
            self.session = self.server.connect().await?;
        }
        Ok(self.session.as_mut())
    }

    /// Closes the session after a failure, since its next reply may belong to an earlier command.
    pub(super) fn recover<T>(&mut self, outcome: Result<T, CopyError>) -> Option<T> {
        outcome
            .inspect_err(|error| {
                let replica = &self.own.replica;
                tracing::debug!(subsystem = "runtime", %replica, %error, "failed to connect");
                self.session = None;
            })
            .ok()
    }

    pub(super) async fn report(&mut self, attempt: u64, event: SyncEvent) {
        let replica = &self.own.replica;
        if !matches!(event, SyncEvent::Prepared(_) | SyncEvent::Reached(_)) {
            tracing::info!(subsystem = "runtime", %replica, ?event, "standby event");
        }

        self.services.report(&self.own.volume, attempt, event).await;
    }
}
