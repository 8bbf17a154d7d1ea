//! Size limits for deployments. Oversized input is rejected before it is processed. See
//! `docs/reference/limits.md`.

use super::spec::{Content, DeploymentSpec, Placement};
use crate::values::error::{Error, ErrorCode};

/// Maximum size of one manifest file, in bytes.
pub const MAX_MANIFEST: usize = 1 << 20;
/// Maximum size of a manifest in bytes after expanding aliases, includes, `extends` and variables.
pub const MAX_EXPANDED: usize = 16 << 20;
/// Maximum size of one value in bytes, before and after interpolation.
pub const MAX_VALUE: usize = 1 << 20;
/// Maximum number of keys, values and list items in all files of a deployment, counting every copy
/// made by anchors, aliases, includes, `extends`, env files and mounts.
pub const MAX_ITEMS: usize = 500_000;
/// Maximum number of host ports that a deployment publishes, counting each port of a range.
pub const MAX_PORTS: usize = 5_000;
/// Maximum number of violations reported before parsing stops.
pub const MAX_VIOLATIONS: usize = 200;
/// Maximum size of one blob, and of a deployment's secrets, configs and small binds together.
pub const MAX_CONTENTS: usize = 16 << 20;
/// Maximum total size of a deployment's large binds, in bytes.
pub const MAX_PACKED_BYTES: u64 = 256 << 20;
/// Maximum number of files in a large bind.
pub const MAX_PACKED_FILES: usize = 50_000;
/// Maximum size of a request with a bundle, in bytes.
pub const MAX_REQUEST: usize = MAX_EXPANDED + (1 << 20);
/// Maximum number of cluster secrets and configs.
pub const MAX_CLUSTER_FILES: usize = 1_000;
/// Maximum total size of cluster secrets and configs, in bytes.
pub const MAX_CLUSTER_FILES_BYTES: u64 = 64 << 20;
/// Maximum number of registries with stored credentials.
pub const MAX_REGISTRY_CREDENTIALS: usize = 1_000;
/// Maximum number of restored volumes whose deployment does not exist.
pub const MAX_FILLED_VOLUMES: usize = 1_000;
/// Maximum number of replicas of one service.
pub const MAX_REPLICAS: u32 = 10_000;
/// Maximum number of replicas across all deployments.
pub const MAX_CLUSTER_REPLICAS: u64 = 100_000;
/// Maximum number of services in a deployment.
pub const MAX_SERVICES: usize = 5_000;
/// Maximum number of networks in a deployment.
pub const MAX_NETWORKS: usize = 1_000;
/// Maximum number of routes in a deployment.
pub const MAX_ROUTES: usize = 10_000;
/// Maximum number of included files, counting each inclusion.
pub const MAX_INCLUDES: usize = 1_000;
/// Maximum number of files merged by `COMPOSE_FILE` or by one `include` entry.
pub const MAX_MERGED_FILES: usize = 32;

/// Returns true for a valid network, volume, secret or config name: 1 to 63 letters, digits, `.`,
/// `_` and `-`, starting with a letter or digit.
pub fn is_name(name: &str) -> bool {
    name.len() <= 63 && is_plain(name)
}

/// Returns true if Docker accepts a name for a volume, which becomes the name of a directory.
pub fn is_volume_name(name: &str) -> bool {
    (2..=255).contains(&name.len()) && is_plain(name)
}

fn is_plain(name: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    name.bytes().all(inner) && name.starts_with(|c: char| c.is_ascii_alphanumeric())
}

/// Checks the size limits that apply to a single deployment.
///
/// # Errors
///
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

    let trees = spec.packed_trees().into_iter();
    let packed: u64 = trees.map(|tree| tree.bytes).sum();
    if packed > MAX_PACKED_BYTES {
        let message =
            format!("large binds total {packed} bytes; at most {MAX_PACKED_BYTES} are allowed");
        return refuse("contents".to_owned(), message);
    }

    // Besides their files, packs have only the paths, which count like any other blob.
    let packs = spec.packs().into_iter();
    let in_packs = total_size(packs.filter_map(|hash| spec.contents.get(hash)));
    let bytes = total_size(spec.contents.values()) - packed.min(in_packs);
    if bytes > MAX_CONTENTS as u64 {
        let message = format!(
            "secrets, configs and files total {bytes} bytes; at most {MAX_CONTENTS} are allowed"
        );
        return refuse("contents".to_owned(), message);
    }
    Ok(())
}

fn total_size<'a>(blobs: impl Iterator<Item = &'a Content>) -> u64 {
    blobs.map(Content::size).fold(0, u64::saturating_add)
}

/// Returns the total number of replicas of a deployment on a cluster with `nodes` nodes.
pub fn replicas(spec: &DeploymentSpec, nodes: usize) -> u64 {
    let count = |placement: &Placement, replicas: u32| match placement {
        Placement::Global => u64::try_from(nodes).unwrap_or(u64::MAX),
        _ => u64::from(replicas),
    };
    let services = spec.services.values();
    services.map(|it| count(&it.placement, it.replicas)).sum()
}
