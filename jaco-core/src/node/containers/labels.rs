//! The labels that JACO puts on containers, volumes and networks.

/// The label with the id of the cluster that owns the object.
pub const CLUSTER_LABEL: &str = "jaco.cluster_id";
/// The label with the name of the deployment that a volume or container belongs to.
pub const DEPLOYMENT_LABEL: &str = "jaco.deployment";
/// The label with a volume's key in the compose file.
pub const VOLUME_LABEL: &str = "jaco.volume_key";
/// The label of containers whose persistent data is in volumes named by JACO. Docker can remove
/// their other volumes together with the container.
pub const VOLUMES_LABEL: &str = "jaco.volumes";
/// The label that names a container's replica.
pub const REPLICA_LABEL: &str = "jaco.replica_id";
/// The label with the hash of the spec that the container was created from.
pub const SPEC_HASH_LABEL: &str = "jaco.spec_hash";
/// The label with the replica's generation.
pub const GENERATION_LABEL: &str = "jaco.generation";
/// The label with the name of a container's service.
pub const SERVICE_LABEL: &str = "jaco.service";
/// The label with the replica's number in its service.
pub const REPLICA_INDEX_LABEL: &str = "jaco.replica_index";
/// The label with a network's name in its deployment.
pub const NETWORK_LABEL: &str = "jaco.network";
/// The label with a network's subnet.
pub const SUBNET_LABEL: &str = "jaco.subnet";
