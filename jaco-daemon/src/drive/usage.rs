//! Usage driver: reports the resource usage of this node and its replicas, and its ingress traffic,
//! every `node_status_interval`, or sooner if that is urgent.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::node::containers;
use jaco_core::node::health::usage::{self, Sample};
use jaco_core::ports::{ContainerRuntime, IngressProxy, SystemProbe};
use tokio::time::Instant;

use crate::member::LocalMember;
use crate::supervisor::{LoopSpec, Reconciler, Wake, report_progress};

/// The interval at which the traffic is checked for urgent news.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct UsageLoop {
    pub(super) member: LocalMember,
    pub(super) interval: Duration,
    pub(super) system: Arc<dyn SystemProbe>,
    pub(super) runtime: Arc<dyn ContainerRuntime>,
    pub(super) ingress: Arc<dyn IngressProxy>,
    pub(super) earlier: Option<Sample>,
    pub(super) due_at: Option<Instant>,
}

#[async_trait]
impl Reconciler for UsageLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        ..LoopSpec::new("usage", "runtime")
    };
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let member = &self.member;
        let started = Instant::now();
        if self.due_at.is_some_and(|at| started < at) && !self.is_urgent(state) {
            return Ok(self.pause());
        }

        let Some(later) = self.sample(state).await else {
            tracing::debug!(subsystem = "runtime", "kernel exposes no usage counters");
            return Ok(self.interval);
        };

        if let Some(earlier) = &self.earlier {
            let desired = containers::desired(&member.state(), &member.name);
            if let Some(report) =
                usage::report(&member.name, &desired, [earlier, &later], self.interval)
            {
                member.write(report).await;
            }
        }

        self.earlier = Some(later);
        self.due_at = Some(started + self.interval);
        Ok(self.pause())
    }
}

impl UsageLoop {
    fn is_urgent(&self, state: &ClusterState) -> bool {
        let routes = self.ingress.responses();
        let now = self.member.clock.now();

        self.earlier.as_ref().is_some_and(|earlier| {
            usage::is_urgent(state, &self.member.name, earlier, &routes, now)
        })
    }

    fn pause(&self) -> Duration {
        self.due_at
            .map_or(CHECK_INTERVAL, |at| CHECK_INTERVAL.min(at - Instant::now()))
    }

    async fn sample(&self, state: &ClusterState) -> Option<Sample> {
        let host = self.system.counters()?;
        let at = self.member.clock.now();
        let routes = self.ingress.responses();

        let desired = containers::desired(state, &self.member.name);
        let mut containers = BTreeMap::new();
        // Read sequentially: each reading is cheap, and latency does not matter here.
        for id in usage::measured(&desired) {
            report_progress();
            // Skip containers that have exited in the meantime.
            if let Ok(used) = self.runtime.usage(id).await {
                containers.insert(id.to_owned(), used);
            }
        }

        Some(Sample {
            at,
            host,
            containers,
            routes,
        })
    }
}
