//! How large a deployment may be (spec 10, Bounds). What breaks a bound is refused, and nothing
//! is made of it first.

use super::spec::{Content, DeploymentSpec, Placement};
use crate::error::{Error, ErrorCode};

/// Bytes of one manifest as it is written.
pub const MAX_MANIFEST: usize = 1 << 20;
/// Bytes that aliases, includes, `extends` and variables may make of a manifest.
pub const MAX_EXPANDED: usize = 16 << 20;
/// Bytes of one value, as written or with its variables filled in.
pub const MAX_VALUE: usize = 1 << 20;
/// Keys, values and list items of all files of a deployment, with every copy that anchors,
/// aliases, includes, `extends`, env files and mounts make.
pub const MAX_ITEMS: usize = 500_000;
/// Host ports that a deployment publishes; each port of a range counts.
pub const MAX_PORTS: usize = 5_000;
/// Mistakes that one run reports before it stops reading.
pub const MAX_VIOLATIONS: usize = 200;
/// Bytes of secrets, configs and carried files of a deployment.
pub const MAX_CONTENTS: usize = 16 << 20;
/// Secrets and configs of the cluster itself.
pub const MAX_CLUSTER_FILES: usize = 1_000;
/// Bytes of all of them together.
pub const MAX_CLUSTER_FILES_BYTES: u64 = 64 << 20;
/// Registries that the cluster has credentials for.
pub const MAX_REGISTRY_CREDENTIALS: usize = 1_000;
/// Volumes that operators fill without a deployment that has them.
pub const MAX_FILLED_VOLUMES: usize = 1_000;
/// Replicas of a service.
pub const MAX_REPLICAS: u32 = 10_000;
/// Replicas of all deployments together.
pub const MAX_CLUSTER_REPLICAS: u64 = 100_000;
/// Services of a deployment.
pub const MAX_SERVICES: usize = 5_000;
/// Networks of a deployment.
pub const MAX_NETWORKS: usize = 1_000;
/// Routes of a deployment.
pub const MAX_ROUTES: usize = 10_000;
/// Files that a compose file may include, counted as often as they are included.
pub const MAX_INCLUDES: usize = 1_000;
/// Files that `COMPOSE_FILE`, or one entry of `include`, merges over each other.
pub const MAX_MERGED_FILES: usize = 32;

/// Whether a name may be a network's, a volume's, a secret's or a config's: 1 to 63 letters,
/// digits, `.`, `_` and `-`, the first a letter or digit.
pub fn is_name(name: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    name.len() <= 63
        && name.bytes().all(inner)
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
}

/// Refuses a deployment that is too large by itself.
///
/// # Errors
/// `validation_failed`.
pub fn check(spec: &DeploymentSpec) -> Result<(), Error> {
    let refuse = |field: String, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    for (what, count, most) in [
        ("services", spec.services.len(), MAX_SERVICES),
        ("networks", spec.networks.len(), MAX_NETWORKS),
        ("routes", spec.routes.len(), MAX_ROUTES),
    ] {
        if count > most {
            return refuse(
                what.to_owned(),
                format!("{count} {what}; at most {most} are allowed"),
            );
        }
    }
    let too_many = spec
        .services
        .iter()
        .find(|(_, it)| it.replicas > MAX_REPLICAS);
    if let Some((name, service)) = too_many {
        let message = format!(
            "service \"{name}\" has {} replicas; at most {MAX_REPLICAS} are allowed",
            service.replicas
        );
        return refuse(format!("services.{name}.replicas"), message);
    }
    let bytes: u64 = spec.contents.values().map(Content::size).sum();
    if bytes > MAX_CONTENTS as u64 {
        let message = format!("{bytes} bytes of contents; at most {MAX_CONTENTS} are allowed");
        return refuse("contents".to_owned(), message);
    }
    Ok(())
}

/// How many replicas a deployment asks for on so many nodes.
pub fn replicas(spec: &DeploymentSpec, nodes: usize) -> u64 {
    let count = |placement: &Placement, replicas: u32| match placement {
        Placement::Global => u64::try_from(nodes).unwrap_or(u64::MAX),
        _ => u64::from(replicas),
    };
    let services = spec.services.values();
    services.map(|it| count(&it.placement, it.replicas)).sum()
}
