//! Source driver: on the leader, polls git branches and applies their changes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::deployments::sources::{PollTimes, check_interval, has_room};
use jaco_core::error::Error;
use jaco_core::id::DeploymentName;
use jaco_core::ports::ControlPlane;
use jaco_core::ports::git::GitClient;
use jaco_core::use_cases::{Offload, sources};

use crate::member::LocalMember;
use crate::ports::Compute;
use crate::supervisor::{LoopSpec, Reconciler, TaskSet, report_progress};

pub(super) struct SourceLoop {
    pub(super) poller: Arc<SourcePoller>,
    pub(super) times: PollTimes,
    pub(super) tasks: TaskSet<DeploymentName>,
}

pub(super) struct SourcePoller {
    pub(super) member: LocalMember,
    pub(super) control_plane: Arc<dyn ControlPlane>,
    pub(super) git: Arc<dyn GitClient>,
    pub(super) compute: Arc<dyn Compute>,
}

#[async_trait]
impl Offload for SourcePoller {
    async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        self.compute.run(work).await
    }
}

#[async_trait]
impl sources::PollHost for SourcePoller {
    async fn write(&self, command: Command) -> bool {
        self.member.write_as_leader(command).await
    }

    async fn sleep(&self, duration: Duration) {
        // The builder enforces the deadline of a build.
        report_progress();
        tokio::time::sleep(duration).await;
    }
}

#[async_trait]
impl Reconciler for SourceLoop {
    const SPEC: LoopSpec = LoopSpec {
        // `jaco source sync` changes the state, and waits for the poll.
        debounce: Duration::from_millis(100),
        waits_for_upgrade: true,
        ..LoopSpec::new("sources", "scheduler")
    };
    type Error = Infallible;

    async fn woken(&mut self) {
        self.tasks.finished().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.poller.member;
        let now = member.clock.now();

        while member.consensus.status().is_leader()
            && has_room(state, self.tasks.busy())
            && let Some(poll) = self
                .times
                .next(state, now, |name| self.tasks.busy().contains(name))
        {
            let poller = Arc::clone(&self.poller);
            self.tasks.spawn(poll.deployment().clone(), async move {
                let report =
                    sources::poll_on(&*poller.control_plane, &*poller.git, &*poller, &poll);
                if let Some(command) = report.await {
                    poller.member.write_as_leader(command).await;
                }
            });
        }

        Ok(check_interval(state))
    }
}
