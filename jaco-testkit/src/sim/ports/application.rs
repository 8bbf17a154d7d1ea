//! The programs in the containers. Each logs; a job ends, a database writes to its volumes, and a
//! client resolves its server.

use std::ops::Range;
use std::sync::Arc;

use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{ContainerRequest, ContainerStatus, HealthStatus};

use super::access::HostAccess;
use crate::sim::checks::traffic;
use crate::sim::manifests::{CLIENT_SERVICE, JOB_IMAGE, SimContainer};

/// The time before a program's first action, in milliseconds.
const STARTUP: Range<usize> = 500..1_500;

/// Starts a container that was created.
pub(crate) async fn launch(
    access: &HostAccess,
    id: &str,
    container: ContainerRequest,
) -> Result<(), RuntimeError> {
    let HostAccess { cluster, host, .. } = access;
    let bridge = host
        .machine
        .bridges
        .bridges()
        .into_iter()
        .find(|bridge| bridge.engine_name == container.endpoint().network);
    let bridge = bridge.ok_or_else(|| RuntimeError::Refused("no such network".to_owned()))?;
    if !access.runtime().launch(id)? {
        return Ok(());
    }

    tracing::debug!(host = %host.name, replica = %container.name, "container started");
    if let Some(guest) = &cluster.guest {
        Arc::clone(guest).launch(host, id, &container);
        return Ok(());
    }

    let state = cluster.state();
    cluster.checks.after_start(&state, &container);
    if state.replica(&container.name).is_ok() {
        cluster
            .checks
            .require(traffic::check_isolation(host, &bridge).await);
    }

    host.machine.logs.delete(&container.name);
    host.machine.logs.open_log(&container.name);
    host.kernel()
        .start(run(access.clone(), id.to_owned(), container));
    Ok(())
}

/// Signals a container, which keeps writing until it exits.
pub(crate) async fn stop(access: &HostAccess, id: &str) {
    let HostAccess { cluster, host, .. } = access;
    let Some(container) = access.runtime().processes().remove(id) else {
        return;
    };

    tracing::debug!(host = %host.name, replica = %container.name, "container stopping");
    if host.is_quiet() && cluster.group.lock().is_quiet() {
        cluster.checks.count("checked stops");
        cluster
            .checks
            .require(traffic::check_stop(&cluster.hosts, &container.name));
    }

    access.delay(10..2_500).await;
    if access.runtime().status(id).is_some() {
        access.runtime().exit(container.name.as_str(), 143);
    }
}

async fn run(access: HostAccess, id: String, container: ContainerRequest) {
    let HostAccess { cluster, host, .. } = &access;
    let name = container.name.as_str();
    let is_job = container.spec.image.starts_with(JOB_IMAGE) || container.service().contains('@');
    let pace = if container.volumes.is_empty() {
        1_000..4_000
    } else {
        50..500
    };

    access.delay(STARTUP).await;
    for round in 0_u64.. {
        while access.runtime().status(&id) == Some(ContainerStatus::Paused) {
            access.delay(10..100).await;
        }
        if access.runtime().status(&id) != Some(ContainerStatus::Running) {
            return;
        }

        if access.fails(if container.volumes.is_empty() { 6 } else { 40 }) {
            return access.runtime().exit(name, 1);
        }
        if is_job && cluster.dice.one_in(3) {
            cluster.checks.hooks.lock().note_success(&container);
            return access.runtime().exit(name, 0);
        }
        if round == 0 && container.spec.healthcheck.is_some() && !is_job {
            access.runtime().set_health(name, HealthStatus::Healthy);
        }

        if round.is_power_of_two() {
            host.machine
                .logs
                .write(&container.name, false, &format!("{id:.12} {round}"));
        }
        if container.service() == CLIENT_SERVICE {
            cluster
                .checks
                .addresses
                .lock()
                .resolve(host, &id, &container);
        }
        if !container.volumes.is_empty() {
            cluster.checks.write_data(host, &id, &container);
        }
        access.delay(pace.clone()).await;
    }
}
