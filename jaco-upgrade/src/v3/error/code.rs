use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! codes {
    ($($name:ident $text:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum ErrorCode { $($name,)* }

        impl ErrorCode {
            pub const ALL: &[ErrorCode] = &[$(ErrorCode::$name,)*];

            pub fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$name => $text,)* }
            }

        }
    };
}

codes! {
    ClusterUninitialized "cluster_uninitialized";
    ClusterAlreadyInitialized "cluster_already_initialized";
    NodeAlreadyMember "node_already_member";
    NoLeader "no_leader";
    QuorumLost "quorum_lost";
    OutcomeUnknown "outcome_unknown";
    StorageFailed "storage_failed";
    TokenInvalid "token_invalid";
    TokenRevoked "token_revoked";
    PermissionDenied "permission_denied";
    JoinTokenInvalid "join_token_invalid";
    TlsUntrusted "tls_untrusted";
    ValidationFailed "validation_failed";
    UnknownService "unknown_service";
    UnknownHost "unknown_host";
    UnknownNetwork "unknown_network";
    ReservedPort "reserved_port";
    PortConflict "port_conflict";
    RouteTlsMixed "route_tls_mixed";
    LegacyComposeField "legacy_compose_field";
    EnvFileUnresolved "env_file_unresolved";
    ReplicasExceedPinnedHosts "replicas_exceed_pinned_hosts";
    InsufficientCapacity "insufficient_capacity";
    DeploymentNotFound "deployment_not_found";
    NoPreviousRevision "no_previous_revision";
    ServiceNotFound "service_not_found";
    NodeNotFound "node_not_found";
    ReplicaNotFound "replica_not_found";
    RouteNotFound "route_not_found";
    NodeHostsPinnedReplicas "node_hosts_pinned_replicas";
    DrainTimeout "drain_timeout";
    ImagePullFailed "image_pull_failed";
    PortNotListening "port_not_listening";
    ContainerExited "container_exited";
    RestartExhausted "restart_exhausted";
    DockerError "docker_error";
    ExternalVolumeMissing "external_volume_missing";
    VolumeNotOwned "volume_not_owned";
    CertFailed "cert_failed";
    IsolationUnavailable "isolation_unavailable";
    IsolationSelfTestFailed "isolation_self_test_failed";
    SubnetPoolExhausted "subnet_pool_exhausted";
    ConfigInvalid "config_invalid";
    BackupInvalid "backup_invalid";
    UpgradeVerificationFailed "upgrade_verification_failed";
    UpgradeFailed "upgrade_failed";
    Internal "internal";
    CertInvalid "cert_invalid";
    VolumeCopyFailed "volume_copy_failed";
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
