//! The service manager of a host, which starts the engine and the daemon whenever they are down.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jaco_daemon::{Daemon, StopReason};
use tokio::time::{Instant, sleep};

use super::access::HostAccess;
use super::floating::SimFloatingAddress;
use super::guard;
use crate::fakes::FakeMachine;
use crate::sim::cluster::SimCluster;
use crate::sim::world::clock::DaemonClock;
use crate::sim::world::host::{DaemonSockets, SimHost};

const RESTART_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn manage(cluster: Arc<SimCluster>, host: Arc<SimHost>) {
    loop {
        if host.faults.lock().down_until <= Some(Instant::now()) {
            start_missing(&cluster, &host);
        }
        if host.engine().is_dead() && !host.daemon().is_dead() {
            host.faults.lock().engine_downtime += RESTART_INTERVAL;
        }
        sleep(RESTART_INTERVAL).await;
    }
}

fn start_missing(cluster: &Arc<SimCluster>, host: &Arc<SimHost>) {
    let mut state = host.state.lock();
    if state.kernel.is_dead() {
        state.kernel = cluster.queue.process();
        state.booted_at = Instant::now();
        state.kernel.start(guard::run(Arc::clone(host)));
    }

    if state.engine.is_dead() {
        state.engine = cluster.queue.process();
        host.machine.runtime.set_reachable(true);
    }

    if state.daemon.is_dead() {
        state.daemon = cluster.queue.process();
        state.daemon.span = tracing::info_span!("jacod", message = %host.name);
        state.served = DaemonSockets::default();
        let access = HostAccess {
            cluster: Arc::clone(cluster),
            host: Arc::clone(host),
            daemon: state.daemon.clone(),
            clock: Arc::new(DaemonClock::new(Arc::clone(&host.clock))),
        };
        if cluster.guest.is_none() {
            state.daemon.start(access.clone().send_requests());
        }
        state.daemon.start(run_daemon(access));
    }
}

async fn run_daemon(access: HostAccess) {
    let served = serve(&access).await;
    // A daemon may fail to start on a full disk, and a killed one sees errors.
    if access.host.has_room() && !access.daemon.is_dead() {
        access.cluster.checks.require(
            served.map_err(|error| format!("the daemon of {} failed: {error:#}", access.host.name)),
        );
    }

    access.host.disturb(RESTART_INTERVAL);
    access.daemon.kill();
}

async fn serve(access: &HostAccess) -> anyhow::Result<()> {
    let host = &access.host;
    let mut config = FakeMachine::config(Path::new("/"));
    config.hostname = host.name.to_string();
    config.listen.set_ip(host.address.into());
    config.audit_retention = 200;

    let mut ports = host.machine.ports();
    ports.clock = Arc::clone(&access.clock) as _;
    ports.executor = Arc::new(access.daemon.clone());
    ports.files = Arc::new(access.clone());
    ports.member = Arc::new(access.clone());
    if access.cluster.checks.floating.lock().is_some() {
        ports
            .floating
            .push(Arc::new(SimFloatingAddress::new(access.clone())));
    }
    if let Some(guest) = &access.cluster.guest {
        ports.git = Some(Arc::clone(guest) as _);
        // A failing route shows only in these reports, and waiting for them costs processor time.
        config.node_status_interval = Duration::from_secs(10);
    }

    let daemon = Daemon::start(ports, config).await?;
    host.state.lock().served.api = Some(daemon.control_plane());
    let terminate = Arc::clone(&host.state.lock().served.terminate);

    tokio::select! {
        biased;
        reason = daemon.supervise(|| {}) => {
            anyhow::ensure!(reason != StopReason::LoopCrashed, "a loop has panicked or hung");
        }
        () = terminate.notified() => daemon.shut_down().await,
    }
    Ok(())
}
