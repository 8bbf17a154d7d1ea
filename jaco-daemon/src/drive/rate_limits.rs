//! Reports what clients have used of their rate limits on this node to the other nodes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use jaco_core::cluster::ClusterState;
use jaco_core::id::NodeName;
use jaco_core::ingress::has_rate_limits;
use jaco_core::ingress::rate_limit::SHARE_INTERVAL;
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{IngressProxy, NodeApi};
use tokio::time::Instant;

use crate::supervisor::{LoopSpec, Reconciler};

pub(super) struct RateLimitLoop {
    pub(super) node: NodeName,
    pub(super) ingress: Arc<dyn IngressProxy>,
    pub(super) dial: Dial<dyn NodeApi>,
    pub(super) reported_at: Option<Instant>,
    /// The reports in flight, each with its own timeout. No pass waits for a slow peer.
    pub(super) reports: FuturesUnordered<BoxFuture<'static, ()>>,
}

#[async_trait]
impl Reconciler for RateLimitLoop {
    const SPEC: LoopSpec = LoopSpec::new("rate_limits", "ingress");
    type Error = Infallible;

    async fn woken(&mut self) {
        while self.reports.next().await.is_some() {}
        std::future::pending::<()>().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        // Every change to the state starts a pass, which must not add reports.
        let since = self.reported_at.map_or(SHARE_INTERVAL, |at| at.elapsed());
        if since < SHARE_INTERVAL {
            return Ok(SHARE_INTERVAL.saturating_sub(since));
        }
        self.reported_at = Some(Instant::now());

        let usage = Arc::new(self.ingress.take_rate_usage());
        if !usage.is_empty() {
            for node in state.nodes.values().filter(|node| node.name != self.node) {
                let peer = (self.dial)(&node.cluster_address);
                let name = node.name.clone();
                let usage = Arc::clone(&usage);
                self.reports.push(Box::pin(async move {
                    let report = async { peer?.add_rate_usage(&usage).await };
                    // A lost report only lets clients send a little more.
                    if let Err(error) = report.await {
                        tracing::debug!(node = %name, %error, "failed to report rate limit usage");
                    }
                }));
            }
        }

        Ok(if has_rate_limits(state) {
            SHARE_INTERVAL
        } else {
            RESYNC_INTERVAL
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use jaco_core::embed::Scheduler;
    use jaco_testkit::builders::capacity;
    use jaco_testkit::fakes::FakeIngress;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn usage_is_reported_once_per_interval() {
        let jaco = "deployment: shop\n\
                    routes: [{domain: a.test, service: web, port: 80, rate_limit: 1/s}]";
        let mut cluster = Scheduler::default();
        cluster.add_node("n1", capacity()).unwrap();
        cluster
            .deploy(jaco, "services: {web: {image: web}}")
            .unwrap();

        let state = Arc::new(cluster.state().clone());
        let mut driver = RateLimitLoop {
            node: NodeName::new("n1"),
            ingress: Arc::new(FakeIngress::default()),
            dial: Arc::new(|_| unreachable!("there is no other node")),
            reported_at: None,
            // A peer that never responds.
            reports: FuturesUnordered::from_iter([std::future::pending::<()>().boxed()]),
        };
        let half = SHARE_INTERVAL / 2;

        for _ in 0..3 {
            assert_eq!(driver.reconcile(&state).await, Ok(SHARE_INTERVAL));
            assert_eq!(driver.reported_at, Some(Instant::now()));

            // A change to the state neither adds a report nor delays the next one.
            tokio::time::advance(half).await;
            assert_eq!(driver.reconcile(&state).await, Ok(half));
            tokio::time::advance(half).await;
        }
    }
}
