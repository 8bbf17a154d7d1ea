use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};

use super::addresses::{Pool, Scope, Subnet};
use super::audit::Event;
use super::backup::schedule::BackupSchedule;
use super::certs::{Account, Certificate, ImportedCertificate};
use super::deployment::Deployment;
use super::files::ClusterFiles;
use super::incidents::Notifications;
use super::key_records::Keys;
use super::mesh_pool::MeshPool;
use super::node::{Node, NodeStatus};
use super::outcome::Outcome;
use super::replica::Replica;
use super::token::{JoinToken, OperatorToken};
use super::volume_copies::VolumeCopies;
use super::volumes::VolumeNodes;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{ClusterId, DeploymentName, Domain, Identity, MemberId, NodeName, ReplicaId};
use crate::v3::images::registries::RegistryCredentials;
use crate::v3::time::Timestamp;

pub const STATE_FORMAT: u32 = 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterState {
    pub format: u32,
    pub index: u64,
    pub clock: Timestamp,
    pub cluster: Option<Cluster>,
    pub nodes: OrdMap<NodeName, Arc<Node>>,
    pub next_member: MemberId,
    pub revoked_serials: OrdMap<String, Timestamp>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub removed_keys: OrdMap<String, Timestamp>,
    pub join_tokens: OrdMap<String, JoinToken>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub written: OrdMap<String, CompletedWrite>,
    pub tokens: OrdMap<String, OperatorToken>,
    pub deployments: OrdMap<DeploymentName, Arc<Deployment>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backed_up_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_schedule: Option<BackupSchedule>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub files: ClusterFiles,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub registries: RegistryCredentials,
    #[serde(default, skip_serializing_if = "Notifications::is_default")]
    pub notifications: Notifications,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub volumes: OrdMap<DeploymentName, VolumeNodes>,
    #[serde(default, skip_serializing_if = "VolumeCopies::is_default")]
    pub volume_copies: VolumeCopies,
    pub subnets: OrdMap<Scope, Subnet>,
    pub resting_subnets: OrdMap<Ipv4Addr, BTreeMap<u8, Timestamp>>,
    #[serde(default)]
    pub certs: OrdMap<Domain, Arc<Certificate>>,
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    pub imported_certs: Vector<ImportedCertificate>,
    #[serde(default)]
    pub acme_accounts: OrdMap<String, Account>,
    #[serde(default)]
    pub led_term: u64,
    #[serde(default)]
    pub ground: u64,
    pub audit: Vector<Event>,
    pub audit_retention: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: ClusterId,
    pub name: String,
    pub ca_cert: String,
    pub ca_key_sealed: String,
    pub ipam_pool: Pool,
    pub mesh_pool: MeshPool,
    pub created_at: Timestamp,
    #[serde(default, skip_serializing_if = "Keys::is_default")]
    pub keys: Keys,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CompletedWrite {
    pub by: Identity,
    pub index: u64,
    pub outcome: Outcome,
}

impl Default for ClusterState {
    fn default() -> Self {
        Self {
            format: STATE_FORMAT,
            index: 0,
            clock: Timestamp::default(),
            cluster: None,
            nodes: OrdMap::new(),
            next_member: 1,
            revoked_serials: OrdMap::new(),
            removed_keys: OrdMap::new(),
            join_tokens: OrdMap::new(),
            written: OrdMap::new(),
            tokens: OrdMap::new(),
            deployments: OrdMap::new(),
            backed_up_at: None,
            backup_schedule: None,
            restored_at: None,
            files: OrdMap::new(),
            registries: OrdMap::new(),
            notifications: Notifications::default(),
            volumes: OrdMap::new(),
            volume_copies: VolumeCopies::default(),
            subnets: OrdMap::new(),
            resting_subnets: OrdMap::new(),
            certs: OrdMap::new(),
            imported_certs: Vector::new(),
            acme_accounts: OrdMap::new(),
            led_term: 0,
            ground: 0,
            audit: Vector::new(),
            audit_retention: 10_000,
        }
    }
}

impl ClusterState {
    pub fn deployment(&self, name: &DeploymentName) -> Result<&Arc<Deployment>, Error> {
        self.deployments.get(name).ok_or_else(|| {
            Error::new(
                ErrorCode::DeploymentNotFound,
                format!("no deployment \"{name}\""),
            )
        })
    }

    pub fn node(&self, name: &NodeName) -> Result<&Arc<Node>, Error> {
        self.nodes.get(name).ok_or_else(|| {
            Error::new(
                ErrorCode::NodeNotFound,
                format!("no node \"{name}\" in this cluster"),
            )
            .with("members", self.member_names())
        })
    }

    pub fn member_names(&self) -> String {
        let names: Vec<&str> = self.nodes.keys().map(NodeName::as_str).collect();
        names.join(", ")
    }

    pub fn replicas(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.deployments
            .values()
            .flat_map(|deployment| deployment.replicas.values())
    }

    pub fn replica(&self, id: &ReplicaId) -> Result<&Arc<Replica>, Error> {
        self.deployments
            .values()
            .find_map(|deployment| deployment.replicas.get(id))
            .ok_or_else(|| Error::new(ErrorCode::ReplicaNotFound, format!("no replica \"{id}\"")))
    }

    pub fn holders(
        &self,
        deployment: &DeploymentName,
        volume: &str,
    ) -> impl Iterator<Item = &NodeName> + use<'_> {
        let nodes = self.volumes.get(deployment).and_then(|it| it.get(volume));
        nodes.into_iter().flat_map(BTreeMap::keys)
    }

    pub fn is_lost(&self, node: &NodeName) -> bool {
        use NodeStatus::{DockerUnreachable, Unreachable};
        let status = self.nodes.get(node).map(|node| node.status());
        matches!(status, None | Some(Unreachable | DockerUnreachable))
    }

    pub fn authenticate(&self, hash: &str, now: Timestamp) -> Result<&OperatorToken, Error> {
        let token = self.tokens.get(hash).ok_or_else(|| {
            Error::new(
                ErrorCode::TokenInvalid,
                "this token is not valid for this cluster",
            )
        })?;
        if token.is_active(now.max(self.clock)) {
            return Ok(token);
        }
        let message = match (token.revoked_at, token.expires_at) {
            (None, Some(end)) => format!("this bearer token expired at {end}"),
            _ => "this bearer token was revoked".to_owned(),
        };
        Err(Error::new(ErrorCode::TokenRevoked, message).with("name", &token.identity))
    }

    pub(crate) fn active_token(&self, name: &Identity) -> Option<(&String, &OperatorToken)> {
        let mut tokens = self.tokens.iter();
        tokens.find(|(_, token)| token.identity == *name && token.is_active(self.clock))
    }

    pub(super) fn retain_imported(&mut self, is_kept: impl Fn(&Domain) -> bool) {
        let mut certificates: Vec<_> = self.imported_certs.iter().cloned().collect();
        certificates.retain_mut(|certificate| {
            certificate.names.retain(&is_kept);
            !certificate.names.is_empty()
        });
        self.imported_certs = certificates.into();
    }
}
