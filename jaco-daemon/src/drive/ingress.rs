//! Ingress driver: publishes this node's route table when it changes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::id::DeploymentKind;
use jaco_core::ingress::port_forwards::PortForwards;
use jaco_core::ingress::previews::PreviewClients;
use jaco_core::ingress::{self, RouteTable};
use jaco_core::manifest::spec::Content;
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::node::health::supervision::COMPUTE_DEADLINE;
use jaco_core::ports::{BlobStore, ControlPlane, IngressProxy};

use crate::member::LocalMember;
use crate::ports::ExposedServer;
use crate::signals::Signals;
use crate::supervisor::{LoopSpec, Reconciler, Supervisor};

/// The delay before looking again for a blob that the blob driver is still fetching.
const BLOB_RETRY_AFTER: Duration = Duration::from_millis(100);
/// The interval at which to look whether the ingress has opened a port that was in use.
const LISTENER_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct IngressLoop {
    pub(super) member: LocalMember,
    pub(super) ingress: Arc<dyn IngressProxy>,
    pub(super) signals: Arc<Signals>,
    pub(super) published: Option<Arc<RouteTable>>,
    /// The forwards with which that table was published.
    pub(super) sources: Option<PortForwards>,
    /// `None` if the store could not be opened on a full disk.
    pub(super) store: Option<Arc<dyn BlobStore>>,
    /// The users and error pages of the routes, by hash.
    pub(super) blobs: BTreeMap<String, Arc<Content>>,
    pub(super) was_cut_off: bool,
    pub(super) exposed: Option<ExposedListener>,
    /// Listener failures that have already been logged, as (address, reason).
    pub(super) failed: Vec<(String, String)>,
}

/// The listener behind the domain of `jaco api expose`. It opens when it is first needed.
pub(crate) struct ExposedListener {
    pub(super) server: Arc<dyn ExposedServer>,
    pub(super) supervisor: Arc<Supervisor>,
    pub(super) control_plane: Arc<dyn ControlPlane>,
    pub(super) secret: String,
    pub(super) address: Option<SocketAddrV4>,
}

impl ExposedListener {
    fn connect(&mut self, table: &mut RouteTable) -> io::Result<()> {
        let address = match self.address {
            Some(address) => address,
            None => self.server.serve(
                &self.supervisor,
                Arc::clone(&self.control_plane),
                self.secret.clone(),
            )?,
        };

        self.address = Some(address);
        ingress::exposed_api::connect(table, address, &self.secret);
        Ok(())
    }
}

impl IngressLoop {
    /// Adds the blobs that the table needs to it. Returns false if some are not on this node yet.
    async fn load_blobs(&mut self, table: &mut RouteTable) -> bool {
        let needed = table.needed_blobs();
        self.blobs.retain(|hash, _| needed.contains(hash));

        for hash in &needed {
            if !self.blobs.contains_key(hash)
                && let Some(store) = &self.store
                && let Ok(Some(bytes)) = store.get(hash).await
            {
                let content = Arc::new(Content::of(bytes));
                self.blobs.insert(hash.clone(), content);
            }
        }

        table.add_blobs(&self.blobs);
        self.blobs.len() == needed.len()
    }
}

#[async_trait]
impl Reconciler for IngressLoop {
    const SPEC: LoopSpec = LoopSpec {
        deadline: COMPUTE_DEADLINE,
        ..LoopSpec::new("ingress", "ingress")
    };
    type Error = Infallible;

    async fn prepare(&mut self) {
        // Connections to other nodes hang if they are opened before the mesh is up.
        self.signals.mesh_restored.notified().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let hears_leader = self.member.consensus.status().leader.is_some();
        let is_cut_off = ingress::is_cut_off(state, hears_leader, self.member.clock.now());
        let mut table = ingress::table(state, &self.member.name);
        let is_complete = self.load_blobs(&mut table).await;
        if state
            .deployments
            .keys()
            .any(|name| name.kind() == DeploymentKind::Api)
            && let Some(exposed) = &mut self.exposed
            && let Err(error) = exposed.connect(&mut table)
        {
            tracing::error!(subsystem = "ingress", %error, "failed to serve the exposed API");
        }

        if is_cut_off {
            table = table.without_tls();
        }
        if is_cut_off && !self.was_cut_off {
            tracing::error!(
                subsystem = "ingress",
                "no contact with a quorum for a day; stopped serving TLS domains on this node. \
                 Bring the other members back, or delete this node's data if it has left the \
                 cluster"
            );
        }
        self.was_cut_off = is_cut_off;

        // This comes first, since the firewall of the previous run may still admit previews.
        let previews = PreviewClients::of(state);
        self.ingress.confine_previews(&previews);

        let forwards = PortForwards::of(state, &self.member.name, &table);
        let table = Arc::new(table);
        if self.published.as_ref() != Some(&table) || self.sources != forwards {
            self.ingress.set_port_sources(forwards.as_ref());
            self.sources.clone_from(&forwards);
            self.ingress.publish(Arc::clone(&table));
            self.published = Some(table);
        }
        if let Some(open) = self.ingress.open_ports() {
            self.signals
                .set_forwards(forwards.map(|forwards| forwards.limited_to(&open)));
        }
        self.signals.routed_at.send_replace(state.index);

        let entrances = previews.entrances(&self.ingress.ports_for_previews());
        if *self.signals.preview_entrances.borrow() != entrances {
            self.signals.preview_entrances.send_replace(entrances);
        }

        let failed = self.ingress.failed_listeners();
        for (address, reason) in failed
            .iter()
            .filter(|listener| !self.failed.contains(*listener))
        {
            tracing::error!(subsystem = "ingress", address, reason, "failed to listen");
        }
        self.failed = failed;

        Ok(if !is_complete {
            BLOB_RETRY_AFTER
        } else if self.failed.is_empty() {
            RESYNC_INTERVAL
        } else {
            LISTENER_CHECK_INTERVAL
        })
    }
}
