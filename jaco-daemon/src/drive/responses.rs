//! Response driver: on the leader, collects the responses by which rollouts are judged.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{join, join_all};
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::node::Node;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{IngressProxy, NodeApi, NodeError, WebProbe};
use jaco_core::scheduler::judge::{PageComparison, ResponseJudge, SAMPLE_INTERVAL, sampled_nodes};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::member::LocalMember;
use crate::supervisor::{LoopSpec, Reconciler};

/// Maximum time to wait for a node. A lost sample only delays a verdict.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The judge, which this loop feeds and the scheduler consults.
#[derive(Default)]
pub(super) struct SharedEvidence {
    pub(super) judge: Mutex<ResponseJudge>,
    /// Notified when the verdict may change the plan.
    pub(super) changed: Notify,
}

pub(super) struct ResponseLoop {
    pub(super) member: LocalMember,
    pub(super) ingress: Arc<dyn IngressProxy>,
    pub(super) web: Arc<dyn WebProbe>,
    pub(super) dial: Dial<dyn NodeApi>,
    pub(super) evidence: Arc<SharedEvidence>,
}

#[async_trait]
impl Reconciler for ResponseLoop {
    const SPEC: LoopSpec = LoopSpec {
        min_interval: SAMPLE_INTERVAL,
        waits_for_upgrade: true,
        ..LoopSpec::new("responses", "scheduler")
    };

    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let nodes = sampled_nodes(state);
        if nodes.is_empty() || !self.member.consensus.status().is_leader() {
            *self.evidence.judge.lock() = ResponseJudge::default();
            return Ok(RESYNC_INTERVAL);
        }

        let calls = Vec::from_iter(nodes.iter().map(|node| self.collect(node)));
        let samples = Vec::from_iter(join_all(calls).await.into_iter().flatten());

        let now = self.member.clock.now();
        if self.evidence.judge.lock().record(state, &samples, now) {
            self.evidence.changed.notify_one();
        }

        let due = self
            .evidence
            .judge
            .lock()
            .due_comparisons(state, &self.member.name, now);
        join_all(Vec::from_iter(
            due.iter().map(|comparison| self.compare(comparison)),
        ))
        .await;
        Ok(SAMPLE_INTERVAL)
    }
}

impl ResponseLoop {
    async fn compare(&self, comparison: &PageComparison) {
        let [old, new] = [&comparison.old, &comparison.new].map(|request| {
            self.web
                .ask_replica(request.replica, &request.authority, &request.target)
        });
        let answers: [_; 2] = join(old, new).await.into();

        let now = self.member.clock.now();
        self.evidence
            .judge
            .lock()
            .record_comparison(comparison, &answers, now);
    }

    async fn collect(&self, node: &Node) -> Option<ResponseSamples> {
        if node.name == self.member.name {
            return Some(self.ingress.take_response_samples());
        }

        let call = async {
            (self.dial)(&node.cluster_address)?
                .take_response_samples()
                .await
        };
        let samples = timeout(SAMPLE_TIMEOUT, call)
            .await
            .unwrap_or(Err(NodeError::Timeout));
        samples
            .inspect_err(|error| tracing::debug!(node = %node.name, %error, "failed to sample"))
            .ok()
    }
}
