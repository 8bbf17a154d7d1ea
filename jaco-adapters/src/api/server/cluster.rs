//! The `Cluster` service: membership, keys, shared networks, registries, backups, images and
//! diagnostics.

use std::collections::BTreeSet;
use std::time::Duration;

use jaco_client::transport::convert::{JsonReply, answer, invalid};
use jaco_core::access::limits;
use jaco_core::cluster::Command;
use jaco_core::cluster::backup::destination::{Bucket, Destination};
use jaco_core::cluster::registry_logins::RegistryName;
use jaco_core::error::ErrorCode;
use jaco_core::health::doctor::{self, Diagnosis};
use jaco_core::health::view::cluster::{self, ClusterStatus, NodeList};
use jaco_core::health::view::top::{self, Top};
use jaco_core::health::view::usage_history::{self, UsageHistory};
use jaco_core::id::NodeName;
use jaco_core::images::view::image::ImageList;
use jaco_core::images::view::registry::{self, RegistryList};
use jaco_core::ingress::view::slow_paths::{SlowPaths, slow_paths};
use jaco_core::members::view::keys::{self, NodeExposure};
use jaco_core::network::view::check::NetworkCheck;
use jaco_core::network::view::network::{self, SharedNetworks};
use jaco_core::ports::control_plane::{AdmissionRequest, JoinRequest, JoinTokenRequest};
use jaco_core::ports::{Clock, NodeError};
use jaco_core::status::node_loss;
use jaco_core::use_cases::receipt::{
    NetworkCreated, NetworkRemoved, NodeDraining, NodeJoined, NodeLabels, NodeRemoved,
    RegistryLoggedIn, RegistryLoggedOut, RotationsStarted,
};
use tonic::{Request, Response, async_trait};

use super::archives::Messages;
use super::nodes::NodeAnswers;
use super::permits::STATUS_PERMITS;
use super::{Api, refuse};
use crate::system::SystemClock;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::cluster_server::Cluster;
use crate::transport::{Reply, incoming};

/// Timeout for reading a node's disk. It is short because the plots wait for it.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

#[async_trait]
impl Cluster for Api {
    type BackupStream = Messages<proto::ArchivePiece>;

    async fn init(&self, request: Request<proto::InitRequest>) -> Reply<proto::InitAnswer> {
        let formed = self
            .control_plane
            .form(request.into_inner().name)
            .await
            .map_err(refuse)?;
        Ok(Response::new(proto::InitAnswer {
            cluster_id: formed.cluster_id,
            token: formed.token.to_string(),
            state_key_path: formed.state_key_path,
        }))
    }

    async fn join(&self, request: Request<proto::JoinRequest>) -> JsonReply<NodeJoined> {
        let request = request.into_inner();
        let ca_cert = Some(request.ca_cert).filter(|pem| !pem.is_empty());
        let join = JoinRequest {
            peer: request.peer,
            token: request.token.into(),
            ca_cert,
        };
        self.control_plane.join(join).await.map_err(refuse)?;
        answer(&NodeJoined {
            hostname: self.control_plane.node(),
            joined: true,
        })
    }

    async fn status(&self, request: Request<proto::ReadRequest>) -> JsonReply<ClusterStatus> {
        let consistent = request.get_ref().consistent;
        let state = match self.control_plane.state(consistent).await {
            Err(error) if error.code == ErrorCode::ClusterUninitialized => {
                return answer(&ClusterStatus::default());
            }
            state => state.map_err(refuse)?,
        };
        let consensus = self.control_plane.consensus();
        // The leader records unreachable nodes in the state. Without a leader, this node must probe
        // them.
        let unreachable = match consensus.leader {
            Some(_) => BTreeSet::new(),
            None => self.control_plane.unreachable_nodes().await,
        };
        let status = STATUS_PERMITS.run(move || Ok(cluster::status(&state, &consensus)));
        answer(&status.await.map_err(refuse)?.without(&unreachable))
    }

    async fn issue_join_token(
        &self,
        request: Request<proto::IssueJoinTokenRequest>,
    ) -> Reply<proto::JoinTokenAnswer> {
        let (caller, request) = self.authenticated(request)?;
        let invitation = JoinTokenRequest {
            node: Some(request.node_name)
                .filter(|name| !name.is_empty())
                .map(NodeName::new),
            sans: request.sans,
            ttl: limits::join_token_ttl(request.ttl_seconds).map_err(refuse)?,
        };
        let invited = self
            .control_plane
            .invite(&caller, invitation)
            .await
            .map_err(refuse)?;
        Ok(Response::new(proto::JoinTokenAnswer {
            token: invited.token.to_string(),
            peer: invited.peer,
            expires_at: invited.expires_at.to_string(),
        }))
    }

    /// Needs no bearer token, because the join token is the credential.
    async fn enter(&self, request: Request<proto::EnterRequest>) -> Reply<proto::EnterAnswer> {
        let from = incoming::peer(request.extensions());
        let request = request.into_inner();
        let admission = self
            .control_plane
            .admit(AdmissionRequest {
                from,
                secret: request.secret.into(),
                hostname: NodeName::new(request.hostname),
                csr: request.csr_pem,
                api_address: request.api_address,
                cluster_address: request.cluster_address,
                version: request.version,
            })
            .await
            .map_err(refuse)?;
        Ok(Response::new(proto::EnterAnswer {
            cluster_id: admission.cluster_id,
            member: admission.member,
            certificate: admission.chain,
            state_key: admission.state_key,
        }))
    }

    async fn nodes(&self, request: Request<proto::ReadRequest>) -> JsonReply<NodeList> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        answer(&cluster::nodes(&state))
    }

    async fn drain_node(
        &self,
        request: Request<proto::DrainNodeRequest>,
    ) -> JsonReply<NodeDraining> {
        let (caller, request) = self.authenticated(request)?;
        let (node, drain) = (NodeName::new(request.hostname), request.drain);
        let command = Command::NodeDrain {
            node: node.clone(),
            drain,
        };
        self.write(&caller, command).await?;
        answer(&NodeDraining {
            hostname: node,
            draining: drain,
        })
    }

    async fn label_node(&self, request: Request<proto::LabelNodeRequest>) -> JsonReply<NodeLabels> {
        let (caller, request) = self.authenticated(request)?;
        let node = NodeName::new(request.hostname);
        let command = Command::NodeLabel {
            node: node.clone(),
            set: request.set.into_iter().collect(),
            remove: request.remove.into_iter().collect(),
        };
        self.write(&caller, command).await?;
        let state = self.state_after_write().await?;
        let labels = state.node(&node).map_err(refuse)?.labels();
        answer(&NodeLabels {
            hostname: node,
            labels,
        })
    }

    async fn remove_node(
        &self,
        request: Request<proto::RemoveNodeRequest>,
    ) -> JsonReply<NodeRemoved> {
        let (caller, request) = self.authenticated(request)?;
        let node = NodeName::new(request.hostname);
        let command = Command::NodeRemove {
            node: node.clone(),
            force: request.force,
            is_compromised: request.compromised,
        };
        let state = self.control_plane.state(false).await.map_err(refuse)?;
        self.control_plane
            .write(&caller, command)
            .await
            .map_err(|error| refuse(node_loss::explain_refusal(&state, &node, error)))?;

        answer(&NodeRemoved {
            exposed: request.compromised.then(|| NodeExposure::of(&state)),
            hostname: node,
            removed: true,
        })
    }

    async fn rotate_keys(
        &self,
        request: Request<proto::RotateKeysRequest>,
    ) -> JsonReply<RotationsStarted> {
        let (caller, request) = self.authenticated(request)?;
        let proto::RotateKeysRequest { ca, state_key } = request;
        if !ca && !state_key {
            return Err(invalid("ca", "specify at least one key to rotate"));
        }
        let command = Command::RotateKeys { ca, state_key };
        self.write(&caller, command).await?;
        let state = self.state_after_write().await?;
        answer(&RotationsStarted {
            rotations: keys::rotations(&state),
        })
    }

    async fn networks(&self, request: Request<proto::ReadRequest>) -> JsonReply<SharedNetworks> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        answer(&network::shared(&state))
    }

    async fn create_network(
        &self,
        request: Request<proto::NameRequest>,
    ) -> JsonReply<NetworkCreated> {
        let (caller, request) = self.authenticated(request)?;
        let name = request.name;
        let command = Command::NetworkCreate { name: name.clone() };
        self.write(&caller, command).await?;
        answer(&NetworkCreated {
            name,
            created: true,
        })
    }

    async fn remove_network(
        &self,
        request: Request<proto::NameRequest>,
    ) -> JsonReply<NetworkRemoved> {
        let (caller, request) = self.authenticated(request)?;
        let name = request.name;
        let command = Command::NetworkRemove { name: name.clone() };
        self.write(&caller, command).await?;
        answer(&NetworkRemoved {
            name,
            removed: true,
        })
    }

    async fn diagnose(&self, request: Request<proto::ReadRequest>) -> JsonReply<Diagnosis> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        if let Some(fork) = self.control_plane.fork() {
            let diagnosis = doctor::Diagnosis::of_fork(&self.control_plane.node(), &fork);
            return answer(&diagnosis);
        }

        let consensus = self.control_plane.consensus();
        // Ignore errors: outside a cluster, there is no network to check.
        let network = self.control_plane.check_network().await.ok();

        let diagnosis = doctor::diagnose(&state, &consensus, network.as_ref());
        answer(&diagnosis)
    }

    async fn top(&self, request: Request<proto::ReadRequest>) -> JsonReply<Top> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        answer(&top::top(&state))
    }

    async fn usage_history(
        &self,
        request: Request<proto::UsageRequest>,
    ) -> JsonReply<UsageHistory> {
        let (caller, request) = self.authenticated(request)?;
        let range = Duration::from_secs(request.seconds);

        let mut history = self
            .control_plane
            .usage_history(&caller, range)
            .await
            .map_err(refuse)?;

        let state = self.visible_state(&caller, false).await?;
        let disks = self.ask_nodes(&state, |node| async move {
            let space = tokio::time::timeout(DISK_TIMEOUT, node.disk_space()).await;
            space.unwrap_or(Err(NodeError::Timeout))
        });
        history.disks = disks.await.answers;
        answer(&history)
    }

    async fn keep_history(
        &self,
        request: Request<proto::KeepHistoryRequest>,
    ) -> JsonReply<UsageHistory> {
        let (caller, request) = self.authenticated(request)?;
        self.write(&caller, usage_history::set_recorded(request.on))
            .await?;

        let history = UsageHistory {
            is_recorded: request.on,
            ..UsageHistory::default()
        };
        answer(&history)
    }

    async fn slow_paths(&self, request: Request<proto::ReadRequest>) -> JsonReply<SlowPaths> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        let asked = self.ask_nodes(&state, |node| async move { node.slow_requests().await });
        let NodeAnswers { answers, silent } = asked.await;
        let requests: Vec<_> = answers.into_values().flatten().collect();
        let paths = slow_paths(&state, &requests, SystemClock.now());
        answer(&SlowPaths { paths, silent })
    }

    async fn registries(&self, request: Request<proto::ReadRequest>) -> JsonReply<RegistryList> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        answer(&registry::list(&state))
    }

    async fn log_in_to_registry(
        &self,
        request: Request<proto::RegistryLogin>,
    ) -> JsonReply<RegistryLoggedIn> {
        let (caller, request) = self.authenticated(request)?;
        let registry = RegistryName::parse(&request.registry).map_err(refuse)?;
        let (username, password) = (request.username, request.password.into());
        let login =
            self.control_plane
                .log_in_to_registry(&caller, registry.clone(), username, password);
        login.await.map_err(refuse)?;
        answer(&RegistryLoggedIn { registry })
    }

    async fn log_out_of_registry(
        &self,
        request: Request<proto::NameRequest>,
    ) -> JsonReply<RegistryLoggedOut> {
        let (caller, request) = self.authenticated(request)?;
        let registry = RegistryName::parse(&request.name).map_err(refuse)?;
        let command = Command::RegistryLogout {
            registry: registry.clone(),
        };
        self.write(&caller, command).await?;
        answer(&RegistryLoggedOut {
            registry,
            removed: true,
        })
    }

    async fn backup(&self, request: Request<proto::Empty>) -> Reply<Self::BackupStream> {
        let (caller, _) = self.authenticated(request)?;
        let archive = self.control_plane.back_up(&caller).await.map_err(refuse)?;
        let (code, chunk) = (ErrorCode::StorageFailed, |data| proto::ArchivePiece {
            data,
        });
        Ok(self.stream_archive(caller, archive, code, chunk))
    }

    async fn check_network(&self, _: Request<proto::Empty>) -> JsonReply<NetworkCheck> {
        let checked = self.control_plane.check_network().await.map_err(refuse)?;
        answer(&checked)
    }

    async fn images(&self, _: Request<proto::Empty>) -> JsonReply<ImageList> {
        answer(&self.control_plane.images(false).await.map_err(refuse)?)
    }

    async fn prune_images(&self, request: Request<proto::Empty>) -> JsonReply<ImageList> {
        let (caller, _) = self.authenticated(request)?;
        self.write(&caller, Command::ImagePrune).await?;
        answer(&self.control_plane.images(true).await.map_err(refuse)?)
    }
}

/// Returns the destination of a request, without its secret key.
pub(super) fn destination(request: &proto::StoreAddress) -> Destination {
    match Bucket::parse(&request.destination) {
        None => Destination::Directory(request.destination.clone()),
        Some((name, folder)) => Destination::Bucket(Bucket {
            name,
            folder,
            region: request.region.clone(),
            endpoint: request.endpoint.clone(),
            is_virtual_host: request.virtual_host,
            access_key: request.access_key.clone(),
            secret_key_sealed: String::new(),
        }),
    }
}
