//! Runs scripted loops and tasks under a real supervisor.

use std::future;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::BoxFuture;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::{ClusterId, NodeName};
use jaco_core::node::health::supervision::{Crash, TASK_DEADLINE};
use jaco_core::ports::ConsensusError;
use jaco_testkit::builders::Cluster;
use jaco_testkit::fakes::{FakeClock, FakeConsensus};
use tempfile::TempDir;

use super::monitor::{Supervisor, without_deadline};
use super::reconciler::{LoopSpec, Reads, Reconciler};
use super::tasks::TaskSet;
use crate::member::LocalMember;
use crate::ports::{HostFileSystem, TokioExecutor};

type PassResult = Result<Duration, &'static str>;

struct Scripted(fn() -> BoxFuture<'static, PassResult>);

#[async_trait]
impl Reconciler for Scripted {
    const SPEC: LoopSpec = LoopSpec {
        reads: Reads::CurrentState,
        retry_after: Duration::from_millis(1),
        deadline: Duration::ZERO,
        ..LoopSpec::new("test", "test")
    };
    type Error = &'static str;

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> PassResult {
        self.0().await
    }
}

struct Rig {
    directory: TempDir,
    consensus: Arc<FakeConsensus>,
    member: LocalMember,
    supervisor: Arc<Supervisor>,
}

impl Rig {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let clock = Arc::new(FakeClock::default());
        let consensus = Arc::new(FakeConsensus::leading(Cluster::of(1).state, clock.clone()));
        let supervisor = Supervisor::new(
            directory.path(),
            clock.clone(),
            Arc::new(TokioExecutor),
            Arc::new(HostFileSystem),
        );
        let member = LocalMember {
            name: NodeName::new("n1"),
            joined: ClusterId::new("cluster"),
            consensus: consensus.clone(),
            clock,
            executor: Arc::new(TokioExecutor),
            files: Arc::new(HostFileSystem),
        };
        Self {
            directory,
            consensus,
            member,
            supervisor,
        }
    }

    fn running(pass: fn() -> BoxFuture<'static, PassResult>) -> Self {
        let rig = Self::new();
        rig.supervisor.spawn_loop(&rig.member, Scripted(pass));
        rig
    }

    fn passes(&self) -> u64 {
        self.supervisor
            .status()
            .loops()
            .get("test")
            .map_or(0, |status| status.passes)
    }

    async fn until_passes(&self, count: u64) {
        while self.passes() < count {
            settle().await;
        }
    }

    /// Waits for the restart and returns the crashes that the next process would load.
    async fn crashes(&self) -> Vec<Crash> {
        self.supervisor.until_restart(|| {}).await;
        self.supervisor
            .until_restart(|| panic!("the watchdog was fed after a crash"))
            .await;
        let next = Supervisor::new(
            self.directory.path(),
            Arc::clone(&self.member.clock),
            Arc::new(TokioExecutor),
            Arc::new(HostFileSystem),
        );
        next.status().crashes()["test"]
            .counts
            .keys()
            .copied()
            .collect()
    }

    fn misses_a_deadline(&self) -> bool {
        (0..=TASK_DEADLINE.as_secs()).any(|_| !self.supervisor.status().tick().is_empty())
    }
}

/// Yields until the other tasks of the single-threaded runtime are idle.
async fn settle() {
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn loop_waits_for_leader_then_follows_state() {
    let rig = Rig::running(|| future::ready(Ok(TASK_DEADLINE)).boxed());
    rig.consensus.set_failure(Some(ConsensusError::NoLeader));
    settle().await;
    assert!(rig.passes() == 0 && !rig.misses_a_deadline());
    rig.consensus.set_failure(None);
    rig.until_passes(1).await;
    let node = rig.member.name.clone();
    rig.member.write(Command::Swept { node, index: 1 }).await;
    settle().await;
    assert_eq!(rig.passes(), 2);
}

#[tokio::test]
async fn failed_pass_is_retried_without_restart() {
    let rig = Rig::running(|| future::ready(Err("disk is full")).boxed());
    rig.until_passes(3).await;
    let status = rig.supervisor.status();
    assert_eq!(
        status.loops()["test"].last_error.as_deref(),
        Some("disk is full")
    );
    assert!(!status.is_restart_due());
}

#[tokio::test]
async fn panic_hang_and_exit_restart_daemon() {
    assert_eq!(
        Rig::running(|| panic!("a bug")).crashes().await,
        [Crash::Panicked]
    );
    assert_eq!(
        Rig::running(|| future::pending().boxed()).crashes().await,
        [Crash::Hung]
    );
    let rig = Rig::new();
    rig.supervisor.spawn_forever("test", async {});
    assert_eq!(rig.crashes().await, [Crash::Ended]);
}

#[tokio::test]
async fn daemon_restarts_when_crash_cannot_be_stored() {
    let rig = Rig::running(|| panic!("a bug"));
    std::fs::remove_dir(rig.directory.path()).unwrap();
    rig.supervisor.until_restart(|| {}).await;
    assert!(rig.supervisor.status().crashes().contains_key("test"));
}

#[tokio::test]
async fn panicked_task_stays_busy_until_restart() {
    let rig = Rig::new();
    let mut tasks = TaskSet::new(&rig.supervisor, "test");
    tasks.spawn("broken", async { panic!("a bug") });
    tasks.spawn("fine", async {});
    tasks.finished().await;
    assert_eq!(*tasks.busy(), ["broken"].into());
    assert_eq!(rig.crashes().await, [Crash::Panicked]);
}

#[tokio::test]
async fn deadline_skips_cancelled_tasks_and_declared_waits() {
    let rig = Rig::new();
    let mut tasks = TaskSet::new(&rig.supervisor, "test");
    tasks.spawn("cancelled", future::pending());
    settle().await;
    tasks.cancel_all();
    tasks.spawn("waiting", without_deadline(future::pending()));
    settle().await;
    assert!(!rig.misses_a_deadline());
    tasks.spawn("hangs after an abandoned wait", async {
        without_deadline(future::pending::<()>()).now_or_never();
        future::pending::<()>().await;
    });
    settle().await;
    assert!(rig.misses_a_deadline());
}
