//! Heartbeat driver: reports the status of this node, its engine and its loops when it changes.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::node::{HostProblem, NodeReport};
use jaco_core::cluster::{self, ClusterState, Command};
use jaco_core::network::advertise::egress_addresses;
use jaco_core::node::health::engine_watch::EngineWatch;
use jaco_core::node::health::host::{self, HostLimits};
use jaco_core::node::health::intervals::{
    FIRST_REPORT_INTERVAL, HOST_INTERVAL, LISTENERS_INTERVAL, REPORT_INTERVAL,
};
use jaco_core::node::health::old_writers;
use jaco_core::ports::{ContainerRuntime, IngressProxy};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::Config;
use crate::member::LocalMember;
use crate::ports::LocalHost;
use crate::services::keys::KeyService;
use crate::services::volumes::VolumeService;
use crate::signals::{NetworkFacts, Signals};
use crate::supervisor::{LoopSpec, Reconciler, Supervisor, Wake};

/// Maximum time to wait for the network status before sending the first report.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct HeartbeatLoop {
    pub(super) member: LocalMember,
    pub(super) config: Arc<Config>,
    pub(super) runtime: Arc<dyn ContainerRuntime>,
    pub(super) ingress: Arc<dyn IngressProxy>,
    pub(super) keys: Arc<KeyService>,
    pub(super) supervisor: Arc<Supervisor>,
    pub(super) signals: Arc<Signals>,
    pub(super) network: watch::Receiver<NetworkFacts>,
    /// Hex SHA-256 of the public key of this node's certificate.
    pub(super) key_hash: String,
    pub(super) facts: Arc<dyn LocalHost>,
    pub(super) volumes: Arc<VolumeService>,
    pub(super) host: HostSurvey,
    pub(super) engine: EngineWatch,
}

#[async_trait]
impl Reconciler for HeartbeatLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        ..LoopSpec::new("heartbeat", "cluster")
    };
    type Error = Infallible;

    async fn prepare(&mut self) {
        // Otherwise a restarted daemon would briefly report that it has no mesh.
        let known = self.network.wait_for(NetworkFacts::are_known);
        let _ = tokio::time::timeout(NETWORK_TIMEOUT, known).await;
    }

    async fn woken(&mut self) {
        let _ = self.network.changed().await;
    }

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let asked_at = Instant::now();
        let answer = self.runtime.describe().await.ok();
        let took = asked_at.elapsed();
        let is_engine_up = answer.is_some();
        self.survey_host(is_engine_up).await;

        let state = self.member.state();
        let known = state.nodes.get(&self.member.name);
        let reported = known.and_then(|node| node.engine());
        let engine = self.engine.observe(answer, took, reported);

        let member = &self.member;
        let config = &self.config;
        let mut problems = self
            .supervisor
            .status()
            .problems(engine.is_some(), member.clock.now());
        problems.extend(self.host.problems.clone());
        problems.extend(self.engine.problem());
        problems.extend(host::full_volume_disks(&self.volumes.presence.own_disks()));

        let network = self.network.borrow_and_update().clone();
        let report = NodeReport {
            engine,
            labels: config.node_labels.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            mesh: network.mesh,
            isolation: network.isolation,
            key_hash: self.key_hash.clone(),
            keys: self.keys.held(),
            workloads: config.workloads.allowed(),
            addresses: self.host.addresses.clone(),
            metrics_port: config.metrics.map(|address| address.port()),
            closed: self.ingress.failed_listeners().into_iter().collect(),
            is_web_ipv4_only: config.http.is_ipv4() || config.https.is_ipv4(),
            host: problems,
            failed_upgrade: self.facts.failed_upgrade(),
            is_disk_full: false,
        };

        if known.is_some_and(|node| node.report.as_ref() != Some(&report)) {
            let node = member.name.clone();
            let report = Box::new(report);
            member.write(Command::NodeReport { node, report }).await;
        }

        let listed_at = self.host.listed_at;
        if listed_at.is_none_or(|at| at.elapsed() >= LISTENERS_INTERVAL) {
            self.host.listed_at = Some(Instant::now());
            self.report_listeners().await;
            if is_engine_up {
                self.report_old_writers().await;
            }
        }

        Ok(if known.is_some() {
            REPORT_INTERVAL
        } else {
            FIRST_REPORT_INTERVAL
        })
    }
}

/// The last known addresses and problems of the host.
#[derive(Default)]
pub(super) struct HostSurvey {
    addresses: BTreeSet<IpAddr>,
    problems: BTreeMap<String, HostProblem>,
    checked_at: Option<Instant>,
    listed_at: Option<Instant>,
}

impl HeartbeatLoop {
    async fn report_old_writers(&mut self) {
        let member = &self.member;
        if old_writers::is_watched(&member.state())
            && let Ok(mounts) = self.runtime.foreign_mounts().await
            && let Some(finding) = old_writers::finding(&member.state(), &member.name, &mounts)
        {
            member.report(finding).await;
        }
    }

    async fn report_listeners(&mut self) {
        let open = match self.facts.listening_ports().await {
            Ok(open) => open,
            Err(error) => {
                tracing::warn!(subsystem = "network", %error, "failed to list listening ports");
                return;
            }
        };

        let member = &self.member;
        let finding = cluster::queries::occupied_ports::finding(
            &member.state(),
            &member.name,
            open,
            member.clock.now(),
        );
        if let Some(finding) = finding {
            member.report(finding).await;
        }
    }

    async fn survey_host(&mut self, is_engine_up: bool) {
        match self.facts.interfaces().await {
            Ok(interfaces) => self.host.addresses = egress_addresses(&interfaces),
            Err(error) => {
                tracing::debug!(subsystem = "network", %error, "failed to list network interfaces");
            }
        }

        if self
            .host
            .checked_at
            .is_some_and(|at| at.elapsed() < HOST_INTERVAL)
        {
            return;
        }

        // Skip this if the engine is down, because a second timeout would delay the report.
        let disk = if is_engine_up {
            self.runtime.disk().await.ok()
        } else {
            None
        };
        self.host.problems = host::problems(&HostLimits {
            is_engine_on_nftables: self.runtime.is_on_nftables().await.unwrap_or_default(),
            clock_offset: self.signals.clock_offset.load(Ordering::Relaxed),
            ..self.facts.limits(disk)
        });
        let missing = (!self.facts.has_bridge_netfilter()).then(host::missing_bridge_netfilter);
        self.host.problems.extend(missing);
        let has_program = |name: &str| self.facts.has_program(name);
        self.host
            .problems
            .extend(host::missing_for_sources(&self.member.state(), has_program));

        self.host.checked_at = Some(Instant::now());
    }
}
