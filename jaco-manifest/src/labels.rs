//! The labels that JACO puts on containers, volumes and networks, which a compose file cannot set.

use std::collections::BTreeMap;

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
/// The label of the temporary containers that work on volumes.
pub const HELPER_LABEL: &str = "jaco.volume";
/// The label of temporary volumes, such as those of test restores.
pub const SCRATCH_LABEL: &str = "jaco.scratch";
/// The label with the ID of the transfer that has created a volume. The name does not identify such
/// a volume, since the disk with the original can return at any time.
pub const TRANSFER_LABEL: &str = "jaco.transfer";
/// The label with the log index at which a volume was created for an archive.
pub const FILLED_LABEL: &str = "jaco.filled";
/// The label of the volume with a node's copy of a relative bind, which no compose file may mount.
pub const BIND_LABEL: &str = "jaco.bind";

/// All labels that only JACO may set.
pub const RESERVED_LABELS: &[&str] = &[
    CLUSTER_LABEL,
    DEPLOYMENT_LABEL,
    VOLUME_LABEL,
    VOLUMES_LABEL,
    REPLICA_LABEL,
    SPEC_HASH_LABEL,
    GENERATION_LABEL,
    SERVICE_LABEL,
    REPLICA_INDEX_LABEL,
    NETWORK_LABEL,
    SUBNET_LABEL,
    HELPER_LABEL,
    SCRATCH_LABEL,
    TRANSFER_LABEL,
    FILLED_LABEL,
    BIND_LABEL,
];

/// Returns the labels of a spec that may reach Docker. Earlier versions accepted reserved ones.
pub fn without_reserved(labels: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut labels = labels.clone();
    labels.retain(|key, _| !RESERVED_LABELS.contains(&key.as_str()));
    labels
}
