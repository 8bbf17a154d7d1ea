//! [`ClusterState`]: everything that raft replicates, as one value that is cheap to clone.
//!
//! The maps are persistent (`imbl`), so clones share structure: readers can hold a snapshot
//! indefinitely, and a change copies only the path to it. All maps iterate in key order, so equal
//! logs produce byte-identical snapshots (`tests/cluster/cluster_props.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};

use super::addresses::{Pool, Scope, Subnet};
use super::audit::{AuditTrail, Event};
use super::cert_names::overlaps;
use super::certs::{Account, Certificate, ImportedCertificate};
use super::commit_log::{BuildOutputs, CommitLog};
use super::console_logins::ConsoleLogin;
use super::deleted::DeletionRecord;
use super::deployment::Deployment;
use super::dns_zones::{ManagedZone, ResolvedDomains};
use super::epoch::EpochRecord;
use super::exposure::ApiExposure;
use super::files::{self, ClusterFiles, FileVersion};
use super::floating::FloatingRecord;
use super::images::ImageGaps;
use super::incidents::Notifications;
use super::key_records::Keys;
use super::lineage::LineageRecord;
use super::mesh_pool::MeshPool;
use super::node::{Node, NodeStatus};
use super::occupied_ports::OccupiedPorts;
use super::outcome::Outcome;
use super::previews::PreviewRecord;
use super::registry_logins::RegistryCredentials;
use super::replica::Replica;
use super::rights::Rights;
use super::rows::rows;
use super::sources::SourceRecord;
use super::store_record::StoreRecord;
use super::token::{JoinToken, OperatorToken};
use super::volume_copies::{SnapshotStore, VolumeCopies};
use super::volumes::Volumes;
use crate::error::{Error, ErrorCode};
use crate::id::{
    ClusterId, DeploymentName, Domain, Identity, MemberId, NetworkName, NodeName, ReplicaId,
};
use crate::time::Timestamp;

/// The format of the stored state. `jaco-upgrade` converts earlier ones, and refuses later ones.
pub const STATE_FORMAT: u32 = 4;

/// The number of audit events that are kept until a leader announces its own setting.
pub(crate) const DEFAULT_AUDIT_RETENTION: usize = 10_000;

/// Maximum tolerated clock skew between members.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(5);

/// The replicated state of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterState {
    /// [`STATE_FORMAT`], or 0 before `jaco cluster init`.
    pub format: u32,
    /// The number of the last change. It only rises, and is not the index of the raft log.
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
    pub removed_keys: OrdMap<String, Timestamp>,
    /// Join tokens by the hex SHA-256 of their secret.
    pub join_tokens: OrdMap<String, JoinToken>,
    /// The outcomes of recent writes, by write id, for deduplicating retries.
    pub written: OrdMap<String, CompletedWrite>,
    /// Operator tokens by the hex SHA-256 of their secret.
    pub tokens: OrdMap<String, OperatorToken>,
    /// Deployments with their revisions and replicas.
    pub deployments: OrdMap<DeploymentName, Arc<Deployment>>,
    /// The time of the last backup.
    pub backed_up_at: Option<Timestamp>,

    /// The time at which the cluster was restored from a backup, which distinguishes it from the
    /// original.
    pub restored_at: Option<Timestamp>,
    /// Cluster secrets and configs.
    pub files: ClusterFiles,
    /// Credentials for private registries.
    pub registries: RegistryCredentials,
    /// Incidents and their receivers.
    pub notifications: Notifications,
    /// The volumes of each deployment, including deleted deployments.
    pub volumes: OrdMap<DeploymentName, Volumes>,
    /// The backups, standby copies and transfers of volumes.
    pub volume_copies: VolumeCopies,
    /// The /24 of each (deployment, network), with the addresses in use.
    pub subnets: OrdMap<Scope, Subnet>,
    /// Released /24s whose addresses are still cooling down.
    pub resting_subnets: OrdMap<Ipv4Addr, BTreeMap<u8, Timestamp>>,
    /// Certificates and pending orders, by domain.
    pub certs: OrdMap<Domain, Arc<Certificate>>,
    /// Imported certificates, oldest first. No two share a name.
    pub imported_certs: Vector<ImportedCertificate>,
    /// ACME accounts, by formatted account key.
    pub acme_accounts: OrdMap<String, Account>,
    /// The latest term in which a leader announced itself.
    pub led_term: u64,
    /// The plan basis: the index of the latest plan, node change or leader change. Plans based on
    /// an older state are stale.
    pub ground: u64,
    /// The most recent audit events, oldest first.
    pub audit: AuditTrail,
    /// Maximum number of audit events to keep.
    pub audit_retention: usize,
    /// The blob with the variables of each deployment.
    pub variables: OrdMap<DeploymentName, FileVersion>,
    /// The settings of the API, if it is exposed on a domain.
    pub exposure: Option<ApiExposure>,
    /// True while the nodes keep a history of usage.
    pub keeps_usage: bool,
    pub(crate) epoch: EpochRecord,
    /// Set in a cluster that only rehearses a restore, and must not affect the outside.
    pub(crate) drill_began_at: Option<Timestamp>,
    pub(crate) store: StoreRecord,
    /// The links and sessions of the shared console, by the hash of their secret.
    pub(crate) logins: OrdMap<String, ConsoleLogin>,
    pub(crate) deleted: OrdMap<DeploymentName, DeletionRecord>,
    pub(crate) previews: OrdMap<DeploymentName, PreviewRecord>,
    pub(crate) sources: OrdMap<DeploymentName, SourceRecord>,
    pub(crate) commits: OrdMap<DeploymentName, CommitLog>,
    pub(crate) build_outputs: OrdMap<DeploymentName, BuildOutputs>,
    pub(crate) image_gaps: OrdMap<DeploymentName, ImageGaps>,
    pub(crate) lineage: OrdMap<DeploymentName, LineageRecord>,
    pub(crate) dns_zones: OrdMap<Domain, ManagedZone>,
    pub(crate) resolved_domains: ResolvedDomains,
    pub(crate) floating: OrdMap<IpAddr, FloatingRecord>,
    pub(crate) occupied_ports: OccupiedPorts,
}

rows!(ClusterState {
    values: [
        format,
        index,
        clock,
        cluster,
        next_member,
        backed_up_at,
        restored_at,
        imported_certs,
        led_term,
        ground,
        audit_retention,
        exposure,
        keeps_usage,
        epoch,
        drill_began_at,
        store,
        resolved_domains,
        occupied_ports
    ],
    tables: [
        revoked_serials,
        removed_keys,
        join_tokens,
        written,
        tokens,
        files,
        registries,
        volumes,
        subnets,
        resting_subnets,
        certs,
        acme_accounts,
        variables,
        logins,
        deleted,
        previews,
        sources,
        commits,
        build_outputs,
        image_gaps,
        lineage,
        dns_zones,
        floating
    ],
    nested: [nodes, deployments, notifications, volume_copies, audit],
});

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
    /// The index of the write.
    pub index: u64,
    pub at: Timestamp,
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

impl ClusterState {
    /// Returns true if the cluster must not write to its store.
    pub fn has_read_only_store(&self) -> bool {
        self.is_drill() || self.store.is_read_only
    }

    /// Returns the blobs that belong to no revision, with names such as `secret/api-key`.
    pub(crate) fn own_blobs(&self) -> impl Iterator<Item = (String, &FileVersion)> {
        let files = self
            .files
            .iter()
            .filter_map(|(key, file)| Some((key.clone(), file.newest()?)));
        let variables = self
            .variables
            .iter()
            .map(|(name, blob)| (format!("variables/{name}"), blob));
        let credentials = self.sources.iter().filter_map(|(name, source)| {
            Some((format!("source/{name}"), source.credential.as_ref()?))
        });
        let forges = self.sources.iter().filter_map(|(name, source)| {
            Some((format!("forge/{name}"), &source.forge.as_ref()?.secrets))
        });
        let provider = self.exposure.iter().filter_map(|exposure| {
            let secret = exposure.provider.as_ref()?.client_secret.as_ref()?;
            Some(("provider/client-secret".to_owned(), secret))
        });

        files
            .chain(credentials)
            .chain(variables)
            .chain(forges)
            .chain(provider)
    }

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
    pub fn lasting_deployment(&self, name: &DeploymentName) -> Option<&Arc<Deployment>> {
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

    /// Returns those replicas, and the containers of the synchronous standbys.
    pub fn replicas_and_standbys(&self) -> impl Iterator<Item = &Arc<Replica>> {
        let deployments = self.deployments.values();
        deployments.flat_map(|deployment| deployment.replicas_and_standbys())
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

    pub(crate) fn trusts_leaked_ca(&self) -> bool {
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
        seen.files = filter_keys(&seen.files, |key| used.contains(key));
        seen.retain_records(|name| rights.covers(name));
        seen.logins = OrdMap::new();
        seen.dns_zones = OrdMap::new();
        seen.floating = OrdMap::new();
        seen.resolved_domains.clear();
        seen.exposure = None;
        seen.keeps_usage = false;
        seen.drill_began_at = None;
        seen.epoch = EpochRecord::default();
        seen.store = StoreRecord::default();
        seen.occupied_ports = OccupiedPorts::default();
        seen.registries = OrdMap::new();
        seen.notifications = Notifications::default();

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
        let is_theirs =
            |event: &&Event| event.deployment().is_some_and(|name| rights.covers(&name));
        seen.audit = self.audit.iter().filter(is_theirs).cloned().collect();
        Arc::new(seen)
    }

    fn retain_records(&mut self, is_kept: impl Fn(&DeploymentName) -> bool) {
        self.variables = filter_keys(&self.variables, &is_kept);
        self.deleted = filter_keys(&self.deleted, &is_kept);
        self.previews = filter_keys(&self.previews, &is_kept);
        self.sources = filter_keys(&self.sources, &is_kept);
        self.commits = filter_keys(&self.commits, &is_kept);
        self.build_outputs = filter_keys(&self.build_outputs, &is_kept);
        self.image_gaps = filter_keys(&self.image_gaps, &is_kept);
        self.lineage = filter_keys(&self.lineage, &is_kept);
    }

    /// Keeps the imported names that satisfy `is_kept`, and the certificates that still have one.
    pub(crate) fn retain_imported(&mut self, is_kept: impl Fn(&Domain) -> bool) {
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
