//! Requests certificates on demand for the TLS handshakes that wait on this node.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::Domain;
use jaco_core::ingress::approval::{self, ApprovalRequest, DemandStep, HANDSHAKE_WAIT};
use jaco_core::ingress::certs::on_demand;
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::ports::{IngressProxy, WebProbe};

use crate::member::LocalMember;
use crate::signals::Signals;
use crate::supervisor::{LoopSpec, Reconciler, Supervisor, Wake};

pub(super) struct CertDemandLoop {
    pub(super) requester: Arc<CertRequester>,
    pub(super) supervisor: Arc<Supervisor>,
    /// The host that woke the loop.
    pub(super) host: Option<Domain>,
}

/// Obtains the certificate of one host.
pub(super) struct CertRequester {
    pub(super) member: LocalMember,
    pub(super) ingress: Arc<dyn IngressProxy>,
    pub(super) web: Arc<dyn WebProbe>,
    pub(super) signals: Arc<Signals>,
}

#[async_trait]
impl Reconciler for CertDemandLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        waits_for_upgrade: true,
        ..LoopSpec::new("cert_demand", "acme")
    };
    type Error = Infallible;

    async fn woken(&mut self) {
        self.host = Some(self.requester.ingress.demanded_host().await);
    }

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        if let Some(host) = self.host.take() {
            let requester = Arc::clone(&self.requester);
            let name = host.to_string();
            self.supervisor
                .spawn_task("cert_request", &name, async move {
                    let _ = tokio::time::timeout(HANDSHAKE_WAIT, requester.obtain(&host)).await;
                    requester.ingress.resume_handshakes(&host);
                });
        }
        Ok(RESYNC_INTERVAL)
    }
}

impl CertRequester {
    /// Returns once this node's ingress has the certificate, or it is clear that it will get none.
    async fn obtain(&self, host: &Domain) {
        let member = &self.member;
        let mut has_asked = false;
        loop {
            let state = member.state();
            match approval::step(&state, &member.name, host) {
                DemandStep::Ask(question) if !has_asked => {
                    has_asked = true;
                    if !self.request(&state, host, &question).await {
                        return;
                    }
                }
                DemandStep::Ask(_) | DemandStep::Wait => {
                    member.changed_after(state.index, HANDSHAKE_WAIT).await;
                }
                DemandStep::Finish => return self.signals.ingress_ready(state.index).await,
            }
        }
    }

    /// Asks the service, and then the leader. Returns false if the host gets no certificate.
    async fn request(
        &self,
        state: &ClusterState,
        host: &Domain,
        question: &ApprovalRequest,
    ) -> bool {
        // Any client can cause these, so they must not fill the journal.
        let approval = ask(&*self.web, question).await;
        if approval != Some(true) {
            tracing::debug!(subsystem = "acme", %host, ?approval, "host not approved");
            return false;
        }

        if let Err(reason) = on_demand::admit(state, host) {
            tracing::warn!(subsystem = "acme", %host, %reason, "certificate not requested");
            return false;
        }

        let host = host.clone();
        self.member.write(Command::CertificateDemand { host }).await;
        true
    }
}

/// Returns the decision of the first replica that makes one.
pub(super) async fn ask(web: &dyn WebProbe, question: &ApprovalRequest) -> Option<bool> {
    for &replica in &question.replicas {
        let answer = web.ask_replica(replica, &question.authority, &question.target);
        if let Some(is_approved) = approval::approves(&answer.await) {
            return Some(is_approved);
        }
    }
    None
}
