//! The kinds of fault, and how each is injected.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::SimCluster;
use super::manifests::SimContainer;
use super::world::dice::Dice;
use super::world::host::{CrashKind, CrashPoint, DurableStep, SimHost};

/// The kind of fault that a run has. The seed determines it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
#[non_exhaustive]
pub enum FaultKind {
    /// A daemon is killed after a durable step, or restarts cleanly
    Crashes,
    /// A host loses power after a durable step, and with it all that was not synced
    PowerLosses,
    /// A disk is full or slow
    Disks,
    /// A daemon is frozen
    Freezes,
    /// A clock steps or drifts
    Clocks,
    /// A host is cut off from one or all others, in one or both directions
    Partitions,
    /// Messages are late, lost, duplicated and reordered
    Messages,
    /// An engine is slow, hung, dead, restarted or flaky
    Engines,
    /// Volumes vanish from their host
    LostVolumes,
    /// All of the others together
    Mixed,
}

impl FaultKind {
    /// Returns the kind of a seed: its last digit is the position in the list.
    pub fn of(seed: u64) -> Self {
        let all = Self::value_variants();
        all[seed as usize % all.len()]
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// Injects one fault, and returns when it has ended.
pub(crate) async fn inject(cluster: &SimCluster, mut kind: FaultKind) {
    let dice = &cluster.dice;
    while kind == FaultKind::Mixed {
        kind = *dice.pick(FaultKind::value_variants());
    }

    let host = choose_host(cluster);
    if host.machine.runtime.volumes.names().len() > 1 && dice.one_in(2) {
        // Copies are short, so few faults would begin in the middle of one by chance.
        let jobs = async {
            for _ in 0..=dice.below(10) {
                host.job_ended.notified().await;
            }
        };
        let _ = timeout(Duration::from_secs(8), jobs).await;
    }

    // Shorter than an election, than failure detection, than a lease, or longer than all.
    let duration = dice.millis(
        dice.pick(&[100..1_000, 1_000..6_000, 6_000..18_000, 18_000..35_000])
            .clone(),
    );
    tracing::info!(host = %host.name, %kind, ?duration, "fault injected");
    cluster.checks.count("faults");
    host.disturb(duration);

    match kind {
        FaultKind::Crashes if dice.one_in(4) => {
            host.keep_down(duration);
            host.state.lock().served.terminate.notify_one();
        }
        FaultKind::Crashes => return crash(dice, &host, CrashKind::Daemon, duration).await,
        FaultKind::PowerLosses => {
            return crash(
                dice,
                &host,
                CrashKind::Power {
                    keeps_names: dice.one_in(2),
                },
                duration,
            )
            .await;
        }
        FaultKind::Disks => return impair_disk(dice, &host, duration).await,
        FaultKind::Freezes => return host.daemon().freeze(duration).await,
        FaultKind::Clocks => return shift_clock(dice, &host, duration).await,
        FaultKind::Partitions => partition(cluster, &host, duration),
        FaultKind::Messages => {
            cluster.hosts.iter().for_each(|host| host.disturb(duration));
            cluster.network.make_erratic(duration);
        }
        FaultKind::Engines => return impair_engine(dice, &host, duration).await,
        FaultKind::LostVolumes => return destroy_volumes(cluster, &host),
        FaultKind::Mixed => unreachable!("another kind was chosen"),
    }
    sleep(duration).await;
}

/// Chooses a host, preferably the leader or a host which has or receives data.
pub(crate) fn choose_host(cluster: &SimCluster) -> Arc<SimHost> {
    let mut hosts = cluster.hosts.clone();
    hosts.extend(cluster.group.lock().leading_host());
    hosts.extend(
        cluster
            .hosts
            .iter()
            .filter(|host| host.machine.runtime.volumes.names().len() > 1)
            .flat_map(|host| [Arc::clone(host), Arc::clone(host)]),
    );
    Arc::clone(cluster.dice.pick(&hosts))
}

/// Crashes after one of the next durable steps, or after some seconds without one.
async fn crash(dice: &Dice, host: &SimHost, kind: CrashKind, outage: Duration) {
    let step = *dice.pick(&[
        DurableStep::File,
        DurableStep::Log,
        DurableStep::Engine,
        DurableStep::Worker,
    ]);
    host.faults.lock().crash = Some(CrashPoint {
        step,
        remaining: 1 + dice.below(16),
        kind,
        outage,
    });
    sleep(dice.millis(2_000..12_000)).await;

    let missed = host.faults.lock().crash.take();
    if missed.is_some() {
        host.crash(kind, outage);
    }
    let down_until = host.faults.lock().down_until;
    tokio::time::sleep_until(down_until.unwrap_or_else(Instant::now)).await;
}

async fn impair_disk(dice: &Dice, host: &SimHost, duration: Duration) {
    if dice.one_in(2) {
        host.machine.disk.fill();
    } else {
        host.faults.lock().disk_delay = dice.millis(100..3_000);
    }

    sleep(duration).await;
    host.machine.disk.free();
    host.faults.lock().disk_delay = Duration::ZERO;
}

async fn shift_clock(dice: &Dice, host: &SimHost, duration: Duration) {
    let sign = *dice.pick(&[-1, 1]);
    let offset = sign * dice.pick(&[0, 900, 10_000, 90_000, 3_600_000]);
    tracing::info!(offset, "clock stepped");
    host.clock.set_error(offset, sign * dice.below(50) as i64);

    // A daemon accepts a step that lasts a minute, and needs as long to accept its correction.
    let is_lasting = offset.abs() <= 90_000 && dice.one_in(4);
    let accepted_after = Duration::from_secs(60) * u32::from(is_lasting);
    host.disturb(duration + 2 * accepted_after);
    sleep(duration + accepted_after).await;
    host.clock.set_error(0, 0);
}

fn partition(cluster: &SimCluster, host: &SimHost, duration: Duration) {
    let dice = &cluster.dice;
    let is_partial = dice.one_in(4);
    let (blocks_out, blocks_in) =
        *dice.pick(&[(true, true), (true, true), (true, false), (false, true)]);
    tracing::info!(is_partial, blocks_out, blocks_in, "partitioned");

    for other in cluster.hosts.iter().filter(|other| other.name != host.name) {
        if is_partial && dice.one_in(2) {
            continue;
        }
        if blocks_out {
            cluster.network.block(host, other, duration);
        }
        if blocks_in {
            cluster.network.block(other, host, duration);
        }
    }
}

async fn impair_engine(dice: &Dice, host: &SimHost, duration: Duration) {
    let manner = *dice.pick(&["hung", "slow", "flaky", "dead", "restarted"]);
    tracing::info!(manner, "engine impaired");
    match manner {
        "hung" => return host.engine().freeze(duration).await,
        "slow" => host.faults.lock().engine_delay = dice.millis(200..7_000),
        "flaky" => host.faults.lock().is_flaky = true,
        _ => {
            host.keep_down(duration);
            host.kill_engine();
            // Containers outlive the crash of their engine, but not its orderly stop.
            if manner == "restarted" {
                host.kill_containers();
            }
        }
    }

    sleep(duration).await;
    let mut faults = host.faults.lock();
    faults.engine_delay = Duration::ZERO;
    faults.is_flaky = false;
}

/// Removes the named volumes of a database that has written to them, as `docker volume rm` would.
fn destroy_volumes(cluster: &SimCluster, host: &SimHost) {
    let runtime = &host.machine.runtime;
    for (id, container) in runtime.processes() {
        if matches!(container.deployment(), "db" | "store")
            && cluster.checks.data.lock().has_written(&id)
        {
            tracing::info!(replica = %container.name, "volumes destroyed");
            runtime.vanish(container.name.as_str());
            for volume in container.volumes.values() {
                runtime.volumes.destroy(&volume.engine_name);
            }
        }
    }
}
