//! The life of one daemon: startup, resuming its membership and shutdown.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use jaco_core::cluster;
use jaco_core::ports::ControlPlane;
use tokio::time::{Instant, timeout};

use crate::config::Config;
use crate::control_plane::LocalControlPlane;
use crate::drive::floating::hand_over;
use crate::ports::DaemonPorts;
use crate::storage::MemberStorage;
use crate::supervisor::{StopReason, Supervisor};
use crate::{identity, stalled};

/// Time that in-flight requests get to finish at shutdown. The service manager waits 90 s.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(20);
/// Maximum time for another node to take over a floating address, including its hook.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(35);
/// Maximum time for each other step of the shutdown.
const SHUTDOWN_STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// A running daemon. Dropping it cancels its loops at once; containers keep running.
pub struct Daemon {
    control_plane: Arc<LocalControlPlane>,
    supervisor: Arc<Supervisor>,
}

impl Daemon {
    /// Starts a daemon on the current tokio runtime. If its data directory belongs to a member, it
    /// resumes that membership. Otherwise it waits for a call that forms or joins a cluster.
    ///
    /// # Errors
    ///
    /// Fails if the data directory or the state key cannot be read, or a port cannot be opened.
    pub async fn start(ports: DaemonPorts, config: Config) -> anyhow::Result<Self> {
        identity::prepare(&*ports.files, &config)
            .with_context(|| format!("prepare {}", config.data_dir.display()))?;

        let config = Arc::new(config);
        let supervisor = Supervisor::new(
            &config.data_dir,
            Arc::clone(&ports.clock),
            Arc::clone(&ports.executor),
            Arc::clone(&ports.files),
        );
        let daemon = Self {
            control_plane: LocalControlPlane::new(
                ports.clone(),
                Arc::clone(&config),
                Arc::clone(&supervisor),
            ),
            supervisor,
        };

        if identity::exists(&*ports.files, &config) {
            daemon.resume(&ports, &config).await?;
        } else {
            tracing::info!(
                subsystem = "cluster",
                "this node is not part of a cluster yet"
            );
        }
        Ok(daemon)
    }

    /// Returns the API. Its caller is trusted: the gRPC server authenticates clients, and checks
    /// their right to a call, before it gets here.
    pub fn control_plane(&self) -> Arc<dyn ControlPlane> {
        Arc::clone(&self.control_plane) as _
    }

    /// Returns the supervisor, for servers that should start and stop with the daemon.
    pub fn supervisor(&self) -> &Arc<Supervisor> {
        &self.supervisor
    }

    /// Waits until a member has isolated its containers. Any other daemon is ready at once.
    pub async fn ready(&self) {
        if let Some(member) = self.control_plane.membership() {
            member.signals.wait_for_isolation().await;
        }
    }

    /// Watches the loops until the daemon must stop. Calls `on_progress` after each check that
    /// requires no restart, which can feed a watchdog. A hung loop is detected only while this
    /// runs.
    pub async fn supervise(&self, on_progress: impl Fn()) -> StopReason {
        tokio::select! {
            biased;
            reason = self.supervisor.stop_reason() => reason,
            () = self.supervisor.until_restart(on_progress) => StopReason::LoopCrashed,
        }
    }

    /// Resumes paused containers, drains the ingress, closes the log and ends all loops.
    pub async fn shut_down(self) {
        tracing::info!(
            subsystem = "cluster",
            "shutting down; containers keep running"
        );

        if let Some(member) = self.control_plane.membership() {
            let _ = timeout(SHUTDOWN_STEP_TIMEOUT, member.volumes.end_pauses()).await;

            // Moving an address resets its connections, so requests in progress finish first.
            let began_at = Instant::now();
            if !cluster::queries::floating::held_by(&member.member.state(), &member.member.name)
                .is_empty()
            {
                member.ingress.finish_requests(SHUTDOWN_GRACE).await;
            }
            let grace = SHUTDOWN_GRACE.saturating_sub(began_at.elapsed());
            let _ = timeout(HANDOVER_TIMEOUT, hand_over(&member.member, &member.signals)).await;

            member.ingress.leave(grace).await;
            let _ = timeout(SHUTDOWN_STEP_TIMEOUT, member.consensus.shutdown()).await;
        }

        self.supervisor.cancel_all();
        let _ = timeout(SHUTDOWN_STEP_TIMEOUT, self.supervisor.all_ended()).await;

        // Adapters may wait for their threads when they are dropped.
        let executor = Arc::clone(&self.supervisor.executor);
        let dropped = executor.unblock(move || drop(self));
        let _ = timeout(SHUTDOWN_STEP_TIMEOUT, dropped).await;
    }

    async fn resume(&self, ports: &DaemonPorts, config: &Arc<Config>) -> anyhow::Result<()> {
        let file = config.state_key.display();
        let mut state_keys = identity::load_state_keys(&*ports.files, config, ports.host.user())
            .with_context(|| format!("read {file}"))?;
        anyhow::ensure!(
            !state_keys.is_empty(),
            "the state key {file} is missing; copy it from another member, with mode 0600"
        );

        // The file may be that of another member, from after a rotation that this node has missed.
        let opens = |keys: &[[u8; 32]]| {
            identity::load(&*ports.files, config, &*ports.crypto.keyring(keys)).is_ok()
        };
        if !opens(&state_keys)
            && let Some(own) = identity::retired_keys(&*ports.files, config)?
                .iter()
                .find(|key| opens(&[**key]))
        {
            state_keys.insert(0, *own);
            identity::save_state_keys(&*ports.files, config, &state_keys)?;
        }

        let keyring = ports.crypto.keyring(&state_keys);
        let identity = identity::load(&*ports.files, config, &*keyring)
            .context("read this node's identity")?;

        if let Err(error) = ports.host.check_disk() {
            self.control_plane.refuse_all_calls(error);
            let state = stalled::begin(&self.supervisor, ports, config, &identity, keyring).await;

            let recovery = stalled::wait_for_disk_space(ports.clone(), identity, state);
            self.supervisor
                .stop_after("disk", StopReason::DiskRecovered, recovery);
            return Ok(());
        }

        let storage = MemberStorage::open(ports, config, &identity, &state_keys).await?;
        self.control_plane.activate(identity, storage).await?;

        tracing::info!(subsystem = "cluster", "resumed cluster membership");
        Ok(())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.supervisor.cancel_all();
    }
}
