//! [`ClusterState`]: everything that raft replicates, as one value that is cheap to clone.
//!
//! The maps are persistent (`imbl`), so clones share structure: readers can hold a snapshot
//! indefinitely, and a change copies only the path to it. All maps iterate in key order, so equal
//! logs produce byte-identical snapshots (`tests/cluster/cluster_props.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};

use super::addresses::{Pool, Scope, Subnet};
use super::audit::Event;
use super::backup::schedule::BackupSchedule;
use super::cert_names::overlaps;
use super::certs::{Account, Certificate, ImportedCertificate};
use super::deployment::Deployment;
use super::files::{self, ClusterFiles};
use super::incidents::Notifications;
use super::key_records::Keys;
use super::mesh_pool::MeshPool;
use super::node::{Node, NodeStatus};
use super::outcome::Outcome;
use super::replica::Replica;
use super::token::{JoinToken, OperatorToken};
use super::volume_copies::{SnapshotStore, VolumeCopies};
use super::volumes::VolumeNodes;
use crate::access::rights::Rights;
use crate::codec::file_keys::FileKey;
use crate::error::{Error, ErrorCode};
use crate::id::{
    ClusterId, DeploymentName, Domain, Identity, MemberId, NetworkName, NodeName, ReplicaId,
};
use crate::images::registries::RegistryCredentials;
use crate::time::Timestamp;

/// The format in which every state begins. See [`super::format`] for later ones.
pub const STATE_FORMAT: u32 = 1;

/// Maximum tolerated clock skew between members.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(5);

/// The replicated state of one cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterState {
    /// The [format](super::format) of the state, which selects the rules for applying entries.
    pub format: u32,
    /// Index of the last applied entry.
    pub index: u64,
    /// The latest timestamp in the current leader's entries. A new leader can set it back.
    pub clock: Timestamp,
    /// `None` before `jaco cluster init`.
    pub cluster: Option<Cluster>,
    /// The members, by hostname.
    pub nodes: OrdMap<NodeName, Arc<Node>>,
    /// The next member id to assign.
    pub next_member: MemberId,
    /// Serial numbers of revoked member certificates, in lower-case hex.
    pub revoked_serials: OrdMap<String, Timestamp>,
    /// Hashes of the public keys of removed members.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub removed_keys: OrdMap<String, Timestamp>,
    /// Join tokens by the hex SHA-256 of their secret.
    pub join_tokens: OrdMap<String, JoinToken>,
    /// The outcomes of recent writes, by write id, for deduplicating retries.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub written: OrdMap<String, CompletedWrite>,
    /// Operator tokens by the hex SHA-256 of their secret.
    pub tokens: OrdMap<String, OperatorToken>,
    /// Deployments with their revisions and replicas.
    pub deployments: OrdMap<DeploymentName, Arc<Deployment>>,
    /// The time of the last backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backed_up_at: Option<Timestamp>,
    /// The schedule of automatic backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_schedule: Option<BackupSchedule>,
    /// The time at which the cluster was restored from a backup, which distinguishes it from the
    /// original.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<Timestamp>,
    /// Cluster secrets and configs.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub files: ClusterFiles,
    /// Credentials for private registries.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub registries: RegistryCredentials,
    /// Incidents and their receivers.
    #[serde(default, skip_serializing_if = "Notifications::is_default")]
    pub notifications: Notifications,
    /// The nodes that hold the volumes of each deployment, including deleted deployments.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub volumes: OrdMap<DeploymentName, VolumeNodes>,
    /// The backups, standby copies and transfers of volumes.
    #[serde(default, skip_serializing_if = "VolumeCopies::is_default")]
    pub volume_copies: VolumeCopies,
    /// The /24 of each (deployment, network), with the addresses in use.
    pub subnets: OrdMap<Scope, Subnet>,
    /// Released /24s whose addresses are still cooling down.
    pub resting_subnets: OrdMap<Ipv4Addr, BTreeMap<u8, Timestamp>>,
    /// Certificates and pending orders, by domain.
    #[serde(default)]
    pub certs: OrdMap<Domain, Arc<Certificate>>,
    /// Imported certificates, oldest first. No two share a name.
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    pub imported_certs: Vector<ImportedCertificate>,
    /// ACME accounts, by formatted account key.
    #[serde(default)]
    pub acme_accounts: OrdMap<String, Account>,
    /// The latest term in which a leader announced itself.
    #[serde(default)]
    pub led_term: u64,
    /// The plan basis: the index of the latest plan, node change or leader change. Plans based on
    /// an older state are stale.
    #[serde(default)]
    pub ground: u64,
    /// The most recent audit events, oldest first.
    pub audit: Vector<Event>,
    /// Maximum number of audit events to keep.
    pub audit_retention: usize,
}

/// The cluster's identity, CA and address pools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Generated at initialization and never changed.
    pub id: ClusterId,
    /// A human-readable name.
    pub name: String,
    /// The CA's PEM certificate.
    pub ca_cert: String,
    /// The CA's private key, encrypted with the state key and hex-encoded.
    pub ca_key_sealed: String,
    /// The pool from which container subnets are allocated.
    pub ipam_pool: Pool,
    /// The pool from which mesh addresses are allocated.
    pub mesh_pool: MeshPool,
    pub created_at: Timestamp,
    /// The rotation state of the CA and the state key.
    #[serde(default, skip_serializing_if = "Keys::is_default")]
    pub keys: Keys,
}

/// A completed write, kept for deduplicating retries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CompletedWrite {
    /// The identity that made the write.
    pub by: Identity,
    /// The log index of the write.
    pub index: u64,
    pub outcome: Outcome,
}

/// The owner of a certificate that the cluster's CA has signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateStatus {
    /// The certificate belongs to a current member.
    Member(NodeName),
    /// The certificate belongs to a removed member.
    Removed,
    /// The owner is not in this copy of the state: it has only just joined, or the certificate is
    /// forged.
    Unknown,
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
    /// Looks up a deployment by name.
    ///
    /// # Errors
    ///
    /// `deployment_not_found`.
    pub fn deployment(&self, name: &DeploymentName) -> Result<&Arc<Deployment>, Error> {
        self.deployments.get(name).ok_or_else(|| {
            Error::new(
                ErrorCode::DeploymentNotFound,
                format!("no deployment \"{name}\""),
            )
        })
    }

    /// Returns a deployment, unless it is being deleted.
    pub(crate) fn lasting_deployment(&self, name: &DeploymentName) -> Option<&Arc<Deployment>> {
        self.deployments
            .get(name)
            .filter(|deployment| !deployment.deleting)
    }

    /// Looks up a node by name.
    ///
    /// # Errors
    ///
    /// `node_not_found`.
    pub fn node(&self, name: &NodeName) -> Result<&Arc<Node>, Error> {
        self.nodes.get(name).ok_or_else(|| {
            Error::new(
                ErrorCode::NodeNotFound,
                format!("no node \"{name}\" in this cluster"),
            )
            .with("members", self.member_names())
        })
    }

    /// Returns the members' hostnames as a comma-separated list for messages.
    pub fn member_names(&self) -> String {
        let names: Vec<&str> = self.nodes.keys().map(NodeName::as_str).collect();
        names.join(", ")
    }

    /// Returns all replicas of all deployments.
    pub fn replicas(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.deployments
            .values()
            .flat_map(|deployment| deployment.replicas.values())
    }

    /// Finds a replica by id in any deployment.
    ///
    /// # Errors
    ///
    /// `replica_not_found`.
    pub fn replica(&self, id: &ReplicaId) -> Result<&Arc<Replica>, Error> {
        self.deployments
            .values()
            .find_map(|deployment| deployment.replicas.get(id))
            .ok_or_else(|| Error::new(ErrorCode::ReplicaNotFound, format!("no replica \"{id}\"")))
    }

    /// Returns the nodes that hold a volume, given its Docker name.
    pub fn holders(
        &self,
        deployment: &DeploymentName,
        volume: &str,
    ) -> impl Iterator<Item = &NodeName> + use<'_> {
        let nodes = self.volumes.get(deployment).and_then(|it| it.get(volume));
        nodes.into_iter().flat_map(BTreeMap::keys)
    }

    /// Returns the number of addresses available at `now` in a deployment's network.
    pub fn free_addresses(
        &self,
        deployment: &DeploymentName,
        network: &NetworkName,
        now: Timestamp,
    ) -> usize {
        let scope = Scope::new(deployment, network);
        self.subnets
            .get(&scope)
            .map_or(0, |subnet| subnet.free(now))
    }

    /// Returns true if the state's clock is ahead of the leader's, because a clock was wrong
    /// earlier. The leader then announces itself again to reset it.
    pub fn is_ahead_of(&self, now: Timestamp) -> bool {
        self.clock.since(now) > MAX_CLOCK_SKEW
    }

    /// Returns true if a node's containers can be neither observed nor changed.
    pub fn is_lost(&self, node: &NodeName) -> bool {
        use NodeStatus::{DockerUnreachable, Unreachable};
        let status = self.nodes.get(node).map(|node| node.status());
        matches!(status, None | Some(Unreachable | DockerUnreachable))
    }

    /// Returns true for a member that only a drain keeps from being ready.
    pub(crate) fn is_draining(&self, node: &NodeName) -> bool {
        self.nodes.get(node).is_some_and(|node| node.is_draining())
    }

    /// Looks up a node by member id.
    pub fn member(&self, id: MemberId) -> Option<&Arc<Node>> {
        self.nodes.values().find(|node| node.member == id)
    }

    /// Identifies the owner of a certificate signed by the cluster's CA. The serial number is
    /// matched only for members whose key hash is not known yet.
    pub fn certificate_status(&self, key_hash: &str, serial: &str) -> CertificateStatus {
        if self.revoked_serials.contains_key(serial) || self.removed_keys.contains_key(key_hash) {
            return CertificateStatus::Removed;
        }
        let is_owner = |node: &&Arc<Node>| match node.key_hash.as_str() {
            "" => node.serial == serial,
            known => known == key_hash,
        };
        match self.nodes.values().find(is_owner) {
            Some(node) => CertificateStatus::Member(node.name.clone()),
            None => CertificateStatus::Unknown,
        }
    }

    /// Returns true if connections with this key must be rejected. Unknown keys signed by the CA
    /// are accepted, unless the CA's own key may have leaked.
    pub fn refuses(&self, key_hash: &str, serial: &str) -> bool {
        match self.certificate_status(key_hash, serial) {
            CertificateStatus::Member(_) => false,
            CertificateStatus::Removed => true,
            CertificateStatus::Unknown => self.trusts_leaked_ca(),
        }
    }

    pub(super) fn trusts_leaked_ca(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| {
            let keys = &cluster.keys;
            keys.new_ca
                .as_ref()
                .is_some_and(|request| request.is_leaked)
                || keys
                    .former_cas
                    .iter()
                    .any(|ca| ca.is_leaked && ca.is_trusted)
        })
    }

    /// Finds the bearer token with this hash (hex SHA-256 of its secret). Uses the later of `now`
    /// and the state's clock, so that a node with a slow clock does not accept an expired token.
    ///
    /// # Errors
    ///
    /// `token_invalid` if the token is unknown, `token_revoked` if it was revoked or has expired.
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

    /// Returns the active token with this name, and its hash.
    pub(crate) fn active_token(&self, name: &Identity) -> Option<(&String, &OperatorToken)> {
        let mut tokens = self.tokens.iter();
        tokens.find(|(_, token)| token.identity == *name && token.is_active(self.clock))
    }

    /// Returns the part of the state that a caller with these rights can see: its deployments and
    /// everything that belongs to them.
    pub fn visible_to(self: &Arc<Self>, rights: &Rights) -> Arc<Self> {
        if rights.deployments.is_none() {
            return Arc::clone(self);
        }
        let mut seen = Self::clone(self);
        seen.deployments = filter_keys(&seen.deployments, |name| rights.covers(name));
        let used = seen
            .deployments
            .values()
            .flat_map(|it| files::used(it.spec()));
        let used: BTreeSet<String> = used.map(|(kind, name)| files::key(kind, name)).collect();
        seen.files = filter_keys(&seen.files, |key| {
            used.contains(key)
                || FileKey::of(key)
                    .record_owner()
                    .is_some_and(|name| rights.covers(&name))
        });
        seen.registries = OrdMap::new();
        seen.notifications = Notifications::default();
        seen.backup_schedule = None;
        seen.volumes = filter_keys(&seen.volumes, |name| rights.covers(name));
        let copies = &self.volume_copies;
        seen.volume_copies = VolumeCopies {
            store: copies.store.as_ref().map(|_| SnapshotStore::concealed()),
            records: filter_keys(&copies.records, |name| rights.covers(name)),
            transfers: filter_keys(&copies.transfers, |id| {
                rights.covers(&copies.transfers[id].deployment)
            }),
        };
        let is_seen = |scope: &Scope| scope.network.is_shared() || rights.covers(&scope.deployment);
        seen.subnets = filter_keys(&seen.subnets, is_seen);
        let domains = seen.deployments.values().flat_map(|deployment| {
            let routes = deployment.spec().routes.iter();
            routes.map(|route| route.domain.clone())
        });
        let domains: BTreeSet<Domain> = domains.collect();
        seen.certs = filter_keys(&seen.certs, |it| rights.covers(&self.certs[it].deployment));
        seen.retain_imported(|name| domains.iter().any(|domain| overlaps(name, domain)));
        let is_theirs = |event: &Event| event.deployment().is_some_and(|name| rights.covers(&name));
        seen.audit = seen.audit.into_iter().filter(is_theirs).collect();
        Arc::new(seen)
    }

    /// Keeps the imported names that satisfy `is_kept`, and the certificates that still have one.
    pub(super) fn retain_imported(&mut self, is_kept: impl Fn(&Domain) -> bool) {
        let mut certificates: Vec<_> = self.imported_certs.iter().cloned().collect();
        certificates.retain_mut(|certificate| {
            certificate.names.retain(&is_kept);
            !certificate.names.is_empty()
        });
        self.imported_certs = certificates.into();
    }
}

/// Returns the entries whose keys satisfy `is_wanted`.
fn filter_keys<K: Ord + Clone, V: Clone>(
    map: &OrdMap<K, V>,
    is_wanted: impl Fn(&K) -> bool,
) -> OrdMap<K, V> {
    let wanted = map.iter().filter(|(key, _)| is_wanted(key));
    wanted
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}
