//! Single events in a converged cluster, whose outcome is promised exactly. During other faults,
//! almost any delay has an excuse.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::ports::container_runtime::ContainerStatus;
use jaco_daemon::identity::STANDBY_DIR;
use jaco_daemon::ports::FileSystem;
use tokio::time::{sleep, timeout};

use super::checks::rule::{Broken, hold};
use super::cluster::SimCluster;
use super::manifests::SimContainer;
use super::operator::client::Operator;
use super::world::host::{CrashKind, RECOVERY_TIME, SimHost};

/// The time for failure detection, `promote_after`, the promotion and a start.
const FAILOVER_BOUND: Duration = Duration::from_secs(45);
const PAUSE_BOUND: Duration = Duration::from_secs(6);
/// The times within which a host leaves the DNS records, and returns to them.
const WITHDRAWAL_BOUND: Duration = Duration::from_secs(15);
const RETURN_BOUND: Duration = Duration::from_secs(20 * 60);

/// Runs a drill that suits the deployments.
pub(crate) async fn run(operator: &Operator) -> Result<(), Broken> {
    let cluster = &operator.cluster;
    cluster.checks.count("drills");
    if cluster.checks.records.lock().is_managed {
        return lose_listed_host(cluster).await;
    }
    if cluster.state().deployments.contains_key("batch") {
        return restart_job(operator).await;
    }
    let Some((host, id)) = database(cluster) else {
        return deploy_with_slow_firewalls(operator).await;
    };

    match cluster.dice.below(6) {
        0 => return crash_during_pause(host, &id).await,
        1 => return remove_standby_host(operator).await,
        2 => host.crash(CrashKind::Power { keeps_names: false }, FAILOVER_BOUND),
        3 => host.crash(CrashKind::Daemon, FAILOVER_BOUND),
        4 => {
            crash_repeatedly(host).await;
            return Ok(());
        }
        _ => {
            host.keep_down(FAILOVER_BOUND);
            host.kill_engine();
            host.kill_containers();
        }
    }

    let has_moved = || database(cluster).is_some_and(|(other, _)| other.name != host.name);
    hold!(
        happens_within(FAILOVER_BOUND, has_moved).await,
        "no failover: the database stays down with {}",
        host.name
    );
    host.faults.lock().down_until = None;
    Ok(())
}

async fn lose_listed_host(cluster: &SimCluster) -> Result<(), Broken> {
    let host = cluster.dice.pick(&cluster.hosts);
    let is_listed = || cluster.checks.records.lock().lists(host);
    sleep(RECOVERY_TIME).await;
    hold!(
        happens_within(RETURN_BOUND, is_listed).await,
        "no record: {} serves, but gets no clients",
        host.name
    );

    host.crash(CrashKind::Power { keeps_names: false }, WITHDRAWAL_BOUND);
    hold!(
        happens_within(WITHDRAWAL_BOUND, || !is_listed()).await,
        "dead record: clients are still sent to {}",
        host.name
    );
    Ok(())
}

/// Returns the host and the ID of the database's container.
fn database(cluster: &SimCluster) -> Option<(&SimHost, String)> {
    cluster.hosts.iter().find_map(|host| {
        let mut containers = host.machine.runtime.processes().into_iter();
        let (id, _) = containers.find(|(_, container)| container.deployment() == "db")?;
        Some((&**host, id))
    })
}

/// Keeps killing the containers of a host, which must nevertheless run afterwards.
async fn crash_repeatedly(host: &SimHost) {
    let interval = Duration::from_secs(1);
    for _ in 0..30 {
        host.disturb(interval);
        host.kill_containers();
        sleep(interval).await;
    }
}

async fn crash_during_pause(host: &SimHost, id: &str) -> Result<(), Broken> {
    let is_paused = || host.machine.runtime.status(id) == Some(ContainerStatus::Paused);
    if happens_within(FAILOVER_BOUND, is_paused).await {
        host.crash(CrashKind::Daemon, 2 * PAUSE_BOUND);
        hold!(
            happens_within(PAUSE_BOUND, || !is_paused()).await,
            "endless pause: the database stays paused without its daemon"
        );
    }
    Ok(())
}

async fn remove_standby_host(operator: &Operator) -> Result<(), Broken> {
    let state = operator.cluster.state();
    let copy = state
        .volume_copies
        .record(&"db".into(), "jaco_db_data")
        .and_then(|record| record.standby.as_ref());
    let host = operator
        .cluster
        .hosts
        .iter()
        .find(|host| copy.is_some_and(|copy| copy.node == host.name));
    let host = host.expect("a converged database has a standby copy");

    // After it has joined again, the host would delete the copy as an unused one.
    let is_clean = || {
        !operator.cluster.state().nodes.contains_key(&host.name)
            && host.files.list(&SimHost::data_path(STANDBY_DIR)).is_empty()
    };
    let (replaced, was_clean) = tokio::join!(
        timeout(FAILOVER_BOUND, operator.replace(host)),
        happens_within(FAILOVER_BOUND, is_clean)
    );
    hold!(
        replaced.is_ok() && was_clean,
        "no owner: {} keeps its data after its removal",
        host.name
    );
    Ok(())
}

/// Adds a network while each firewall takes longer than a pull.
async fn deploy_with_slow_firewalls(operator: &Operator) -> Result<(), Broken> {
    for host in &operator.cluster.hosts {
        host.disturb(RECOVERY_TIME);
        host.faults.lock().firewall_delay = Some(Duration::from_secs(3));
    }
    operator
        .update("store", None)
        .await
        .map_err(|error| error.to_string())
}

async fn restart_job(operator: &Operator) -> Result<(), Broken> {
    let restart = Command::Restart {
        deployment: "batch".into(),
        service: Some("extract".into()),
        recreate: false,
    };
    operator
        .write(operator.admin(), restart)
        .await
        .map_err(|error| error.to_string())?;

    let runs = || {
        operator
            .cluster
            .hosts
            .iter()
            .flat_map(|host| host.machine.runtime.processes())
            .any(|(_, container)| container.service() == "extract")
    };
    hold!(
        happens_within(FAILOVER_BOUND, runs).await,
        "no effect: a job does not run after its restart"
    );
    Ok(())
}

async fn happens_within(bound: Duration, condition: impl Fn() -> bool) -> bool {
    let polled = async {
        while !condition() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(bound, polled).await.is_ok()
}
