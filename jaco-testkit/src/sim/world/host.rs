//! One simulated host: its disks, its processes, and the faults that it currently has.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::traffic::Responses;
use jaco_core::discovery::Zones;
use jaco_core::id::{NodeName, ReplicaId};
use jaco_core::ingress::RouteTable;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::ports::{ControlPlane, DataDisk};
use jaco_core::volumes::OwnedVolume;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::clock::HostClock;
use super::process::{SimProcess, TaskQueue};
use crate::fakes::{FakeFileSystem, FakeMachine, ServedNode};

/// The time after a fault during which clients may still notice it.
pub(crate) const RECOVERY_TIME: Duration = Duration::from_secs(15);

pub(crate) struct SimHost {
    pub(crate) name: NodeName,
    pub(crate) address: Ipv4Addr,
    pub(crate) clock: Arc<HostClock>,
    pub(crate) machine: FakeMachine,
    pub(crate) files: Arc<FakeFileSystem>,
    pub(crate) state: Mutex<HostState>,
    pub(crate) faults: Mutex<HostFaults>,
    /// The orders of the guard, which a power loss erases.
    pub(crate) guard: Mutex<GuardOrders>,
    /// Notified after each job of a worker.
    pub(crate) job_ended: Notify,
}

pub(crate) struct HostState {
    /// The process of the containers and the guard.
    pub(crate) kernel: SimProcess,
    pub(crate) engine: SimProcess,
    pub(crate) daemon: SimProcess,
    pub(crate) booted_at: Instant,
    pub(crate) served: DaemonSockets,
}

/// Everything that the current daemon serves.
#[derive(Default)]
pub(crate) struct DaemonSockets {
    pub(crate) api: Option<Arc<dyn ControlPlane>>,
    pub(crate) members: Option<ServedNode>,
    pub(crate) routes: Option<Arc<RouteTable>>,
    pub(crate) zones: Option<Arc<Zones>>,
    /// The time at which the last request to each replica ends.
    pub(crate) requests: BTreeMap<ReplicaId, Instant>,
    pub(crate) responses: BTreeMap<String, Responses>,
    pub(crate) samples: ResponseSamples,
    pub(crate) terminate: Arc<Notify>,
}

#[derive(Default)]
pub(crate) struct HostFaults {
    /// Additional time for each write to the log or the blobs, and for each call of the engine.
    pub(crate) disk_delay: Duration,
    pub(crate) engine_delay: Duration,
    /// Additional time for the next change of the firewall.
    pub(crate) firewall_delay: Option<Duration>,
    /// If true, pulls, starts and containers fail at random.
    pub(crate) is_flaky: bool,
    /// If true, the engine refuses to remove the volume of a helper.
    pub(crate) has_busy_volumes: bool,
    pub(crate) crash: Option<CrashPoint>,
    /// Dead processes are not restarted before this time.
    pub(crate) down_until: Option<Instant>,
    /// The total time for which the engine was dead, but not the daemon.
    pub(crate) engine_downtime: Duration,
    disturbed_until: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct GuardOrders {
    pub(crate) leases: BTreeMap<OwnedVolume, Duration>,
    pub(crate) paused: Vec<ReplicaId>,
    pub(crate) resume_at: Duration,
    pub(crate) killed: BTreeSet<String>,
}

/// The kinds of change that outlive a daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DurableStep {
    File,
    Log,
    Engine,
    Worker,
}

/// A crash right after a durable step.
pub(crate) struct CrashPoint {
    pub(crate) step: DurableStep,
    /// The number of such steps that still pass.
    pub(crate) remaining: usize,
    pub(crate) kind: CrashKind,
    pub(crate) outage: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum CrashKind {
    Daemon,
    Power { keeps_names: bool },
}

impl SimHost {
    /// Creates host `n<number>`, which is switched off.
    pub(crate) fn new(number: u8, queue: &TaskQueue) -> Self {
        let clock = Arc::new(HostClock::new());
        let dead = queue.process();
        dead.kill();

        Self {
            name: NodeName::new(format!("n{number}")),
            address: Ipv4Addr::new(192, 0, 2, number),
            machine: FakeMachine::new(Arc::clone(&clock) as _, number.into()),
            clock,
            files: Arc::default(),
            state: Mutex::new(HostState {
                kernel: dead.clone(),
                engine: dead.clone(),
                daemon: dead,
                booted_at: Instant::now(),
                served: DaemonSockets::default(),
            }),
            faults: Mutex::default(),
            guard: Mutex::default(),
            job_ended: Notify::new(),
        }
    }

    pub(crate) fn kernel(&self) -> SimProcess {
        self.state.lock().kernel.clone()
    }

    pub(crate) fn engine(&self) -> SimProcess {
        self.state.lock().engine.clone()
    }

    pub(crate) fn daemon(&self) -> SimProcess {
        self.state.lock().daemon.clone()
    }

    pub(crate) fn uptime(&self) -> Duration {
        self.state.lock().booted_at.elapsed()
    }

    /// Returns the path of a file in the daemon's data directory.
    pub(crate) fn data_path(relative: &str) -> PathBuf {
        Path::new("/data").join(relative)
    }

    pub(crate) fn has_room(&self) -> bool {
        self.machine.disk.require_room(0).is_ok()
    }

    /// Records that the host has a fault for this long.
    pub(crate) fn disturb(&self, duration: Duration) {
        let until = &mut self.faults.lock().disturbed_until;
        *until = Some(Instant::now() + duration + RECOVERY_TIME).max(*until);
    }

    /// Returns true if the host has had no fault recently.
    pub(crate) fn is_quiet(&self) -> bool {
        self.faults.lock().disturbed_until < Some(Instant::now())
    }

    /// Counts a durable step, and crashes if that is due.
    pub(crate) fn after(&self, step: DurableStep) {
        let due = self.faults.lock().crash.take_if(|crash| {
            crash.remaining -= usize::from(crash.step == step);
            crash.remaining == 0
        });
        if let Some(crash) = due {
            self.crash(crash.kind, crash.outage);
        }
    }

    pub(crate) fn crash(&self, kind: CrashKind, outage: Duration) {
        tracing::info!(host = %self.name, ?kind, ?outage, "crashed");
        self.keep_down(outage);
        self.daemon().kill();

        if let CrashKind::Power { keeps_names } = kind {
            self.kill_engine();
            self.kill_containers();
            self.kernel().kill();
            self.files.lose_power(keeps_names);
            self.machine.network.reset();
            *self.guard.lock() = GuardOrders::default();
        }
    }

    pub(crate) fn keep_down(&self, outage: Duration) {
        self.disturb(outage);
        let until = &mut self.faults.lock().down_until;
        *until = Some(Instant::now() + outage).max(*until);
    }

    pub(crate) fn kill_engine(&self) {
        self.engine().kill();
        self.machine.runtime.set_reachable(false);
    }

    pub(crate) fn kill_containers(&self) {
        for container in self.machine.runtime.processes().values() {
            self.machine.runtime.exit(container.name.as_str(), 137);
        }
    }
}
