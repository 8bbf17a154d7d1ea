//! Domain lookup driver: on the leader, records where the domains of routes point.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use jaco_core::cluster::ClusterState;
use jaco_core::ingress::certs::{PROBE_PATH, is_conclusive};
use jaco_core::ingress::dns_records::{DomainLookup, DomainSurvey};
use jaco_core::ports::{HostLookup, WebProbe};

use crate::member::LocalMember;
use crate::supervisor::{LoopSpec, Reconciler, Wake, without_deadline};

const CONCURRENT_LOOKUPS: usize = 8;

pub(super) struct DomainLookupLoop {
    pub(super) member: LocalMember,
    pub(super) resolver: Arc<dyn HostLookup>,
    pub(super) web: Arc<dyn WebProbe>,
    pub(super) survey: DomainSurvey,
}

#[async_trait]
impl Reconciler for DomainLookupLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        waits_for_upgrade: true,
        ..LoopSpec::new("domain_lookups", "dns")
    };
    type Error = Infallible;

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        if !self.member.consensus.status().is_leader() {
            return Ok(DomainSurvey::INTERVAL);
        }

        let mut lookups = self.survey.due(state, self.member.clock.now());
        for batch in lookups.chunks_mut(CONCURRENT_LOOKUPS) {
            // `dns.timeout` may be longer than the deadline of a pass.
            let answers = join_all(batch.iter_mut().map(|lookup| self.look_up(lookup)));
            without_deadline(answers).await;
        }

        if let Some(report) = DomainSurvey::report(&self.member.state(), lookups) {
            self.member.write_as_leader(report).await;
        }
        Ok(DomainSurvey::INTERVAL)
    }
}

impl DomainLookupLoop {
    /// Resolves a domain. If no resolver responds, it keeps its previous result.
    async fn look_up(&self, lookup: &mut DomainLookup) {
        let host = lookup.host();
        let Ok(addresses) = self.resolver.addresses(host.as_str()).await else {
            return;
        };

        for former in lookup.resolve(&self.member.state(), &addresses) {
            if is_conclusive(&self.web.fetch(None, former, &host, PROBE_PATH).await) {
                lookup.accept(former);
            }
        }
    }
}
