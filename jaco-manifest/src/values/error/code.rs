//! Error codes. The set is closed and has no fields, so every mapping is an exhaustive match.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The gRPC status with which an error code is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RpcStatus {
    /// The request is invalid regardless of the state.
    InvalidArgument,
    /// The request is valid, but not in the current state.
    FailedPrecondition,
    /// The named object already exists.
    AlreadyExists,
    /// The named object does not exist.
    NotFound,
    /// The failure is transient, and the request can be retried.
    Unavailable,
    /// The caller could not be authenticated.
    Unauthenticated,
    /// The caller lacks the required right.
    PermissionDenied,
    /// The operation timed out.
    DeadlineExceeded,
    /// An address pool is exhausted.
    ResourceExhausted,
    /// A bug, or a code that appears only in status details.
    Internal,
}

macro_rules! codes {
    ($($name:ident $text:literal $status:ident $hint:literal;)*) => {
        /// A stable error code. Each has a page in `docs/errors/`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum ErrorCode { $($name,)* }

        impl ErrorCode {
            /// All codes, in declaration order.
            pub const ALL: &[ErrorCode] = &[$(ErrorCode::$name,)*];

            /// Returns the code in snake_case.
            pub fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$name => $text,)* }
            }

            /// Returns the gRPC status with which the code is returned.
            pub fn rpc_status(self) -> RpcStatus {
                match self { $(ErrorCode::$name => RpcStatus::$status,)* }
            }

            /// Returns the code's Markdown page from `docs/errors`, with its causes and fixes.
            pub fn page(self) -> &'static str {
                match self {
                    $(ErrorCode::$name => {
                        include_str!(concat!("../../../errors/", $text, ".md"))
                    })*
                }
            }

            /// Returns a one-line suggestion of what to do next.
            pub fn hint(self) -> &'static str {
                match self { $(ErrorCode::$name => $hint,)* }
            }
        }
    };
}

codes! {
    ClusterUninitialized "cluster_uninitialized" FailedPrecondition
        "run `jaco cluster init` to create a cluster, or `jaco node join` to join one";
    ClusterAlreadyInitialized "cluster_already_initialized" FailedPrecondition
        "to start over, stop jacod and move its data directory away; backups need its state key";
    NodeAlreadyMember "node_already_member" AlreadyExists
        "give this host another hostname, or `jaco node remove` the old member first";
    NoLeader "no_leader" Unavailable
        "a leader election is in progress; try again shortly";
    QuorumLost "quorum_lost" Unavailable
        "restore a majority of the voters; reads and running containers are not affected";
    OutcomeUnknown "outcome_unknown" Unavailable
        "check `jaco history` and `jaco audit` to see whether it took effect; if not, retry";
    StorageFailed "storage_failed" Unavailable
        "free space on that disk or repair it; the node then rejoins by itself";
    TokenInvalid "token_invalid" Unauthenticated
        "check JACO_TOKEN, run `jaco login` again, or run `jaco token issue` on a node";
    TokenRevoked "token_revoked" Unauthenticated
        "run `jaco login` again, or ask an operator for a new token: `jaco token issue <you>`";
    PermissionDenied "permission_denied" PermissionDenied
        "ask an administrator to issue a token with that right (`jaco token issue`)";
    JoinTokenInvalid "join_token_invalid" Unauthenticated
        "issue a new one on a member: `jaco node issue-join-token`";
    TlsUntrusted "tls_untrusted" Unauthenticated
        "check the address and the CA certificate: they do not match this peer";
    ValidationFailed "validation_failed" InvalidArgument
        "correct the input and try again; see `--help` for usage";
    LossNotAccepted "loss_not_accepted" FailedPrecondition
        "avoid the loss as described, or accept it with the flag shown; nothing was changed";
    UnknownService "unknown_service" InvalidArgument
        "use one of the declared services, or add it to the compose file";
    UnknownHost "unknown_host" InvalidArgument
        "use one of the member hostnames: `jaco node list`";
    UnknownNetwork "unknown_network" InvalidArgument
        "declare the network in the compose file; `external` ones need `jaco network create`";
    ReservedPort "reserved_port" InvalidArgument
        "use a `routes:` entry in jaco.yaml for HTTP, or another host port";
    PortConflict "port_conflict" AlreadyExists
        "choose another host port, or remove the deployment that owns it";
    RouteTlsMixed "route_tls_mixed" InvalidArgument
        "give every route of the domain the same `tls:` value";
    LegacyComposeField "legacy_compose_field" InvalidArgument
        "replace the key with its modern equivalent";
    EnvFileUnresolved "env_file_unresolved" InvalidArgument
        "update `jaco` to the version of the daemon; it reads env files on the client";
    ReplicasExceedPinnedHosts "replicas_exceed_pinned_hosts" InvalidArgument
        "lower `replicas`, or list more hosts";
    InsufficientCapacity "insufficient_capacity" Internal
        "lower the reservations, add a node, or free capacity: `jaco plan` shows what fits";
    DeploymentNotFound "deployment_not_found" NotFound
        "`jaco status` lists the deployments";
    NoPreviousRevision "no_previous_revision" FailedPrecondition
        "`jaco history <deployment>` lists the revisions that can be restored";
    ServiceNotFound "service_not_found" NotFound
        "`jaco status <deployment>` lists its services";
    NodeNotFound "node_not_found" NotFound
        "`jaco node list` lists the members";
    ReplicaNotFound "replica_not_found" NotFound
        "`jaco get replicas` lists the replicas";
    RouteNotFound "route_not_found" NotFound
        "`jaco get routes` lists the domains";
    NodeHostsPinnedReplicas "node_hosts_pinned_replicas" FailedPrecondition
        "move or delete the listed items, or pass --force and lose them";
    DrainTimeout "drain_timeout" DeadlineExceeded
        "run `jaco why <replica>` to see why a listed replica cannot move";
    ImagePullFailed "image_pull_failed" Internal
        "check the image name and the registry; deploying again retries immediately";
    PortNotListening "port_not_listening" Internal
        "make the container listen on the routed port on 0.0.0.0";
    ContainerExited "container_exited" Internal
        "`jaco logs <deployment>/<service>` shows its last output";
    RestartExhausted "restart_exhausted" Internal
        "find the cause with `jaco logs`, fix it, then deploy again";
    DockerError "docker_error" Internal
        "check Docker on that node: `docker info`, `df -h`, `journalctl -u docker`";
    ExternalVolumeMissing "external_volume_missing" Internal
        "create it on the node: `docker volume create <name>`";
    VolumeNotOwned "volume_not_owned" Internal
        "declare the volume `external: true` to use it, or choose another name";
    CertFailed "cert_failed" Internal
        "check that the domain points to a node of the cluster and that port 80 is reachable";
    IsolationUnavailable "isolation_unavailable" FailedPrecondition
        "install nftables and give jacod CAP_NET_ADMIN, then restart it";
    IsolationSelfTestFailed "isolation_self_test_failed" Internal
        "another program modifies table `inet jaco`; find it with `nft monitor`";
    SubnetPoolExhausted "subnet_pool_exhausted" ResourceExhausted
        "delete a deployment or a network, or set another ipam_pool";
    ConfigInvalid "config_invalid" Internal
        "correct the named key; `jacod --check-config` checks the file";
    BackupInvalid "backup_invalid" InvalidArgument
        "use an intact archive of this or an older major version, and its state key";
    UpgradeVerificationFailed "upgrade_verification_failed" Internal
        "nothing was changed; download the release again";
    UpgradeFailed "upgrade_failed" Internal
        "the previous version was restored; see `journalctl -u jaco` for why the new one failed";
    Internal "internal" Internal
        "this is a bug; please report it with the details";
    CertInvalid "cert_invalid" InvalidArgument
        "pass a valid PEM chain, leaf first, and its unencrypted PEM key";
    VolumeCopyFailed "volume_copy_failed" FailedPrecondition
        "fix the cause and try again; `jaco volume status` shows the state of each volume";
}

impl ErrorCode {
    /// Returns true if the same request may succeed later.
    pub fn is_retryable(self) -> bool {
        matches!(self.rpc_status(), RpcStatus::Unavailable)
    }

    /// Returns the CLI's exit code: 3 for a retryable error, such as no leader or quorum, otherwise
    /// 1.
    pub fn exit_code(self) -> u8 {
        if self.is_retryable() { 3 } else { 1 }
    }

    /// Parses a code from its snake_case name.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.as_str() == text)
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_text_matches_serde_name() {
        for code in ErrorCode::ALL {
            let json = serde_json::to_string(code).unwrap();
            assert_eq!(json, format!("{:?}", code.as_str()));
            assert_eq!(ErrorCode::parse(code.as_str()), Some(*code));
        }
    }
}
