use super::spec::{Content, DeploymentSpec, Placement};
use crate::v3::error::{Error, ErrorCode};

pub const MAX_EXPANDED: usize = 16 << 20;
pub const MAX_VALUE: usize = 1 << 20;
pub const MAX_ITEMS: usize = 500_000;
pub const MAX_VIOLATIONS: usize = 200;
pub const MAX_CONTENTS: usize = 16 << 20;
pub const MAX_CLUSTER_FILES: usize = 1_000;
pub const MAX_CLUSTER_FILES_BYTES: u64 = 64 << 20;
pub const MAX_REGISTRY_CREDENTIALS: usize = 1_000;
pub const MAX_FILLED_VOLUMES: usize = 1_000;
pub const MAX_REPLICAS: u32 = 10_000;
pub const MAX_CLUSTER_REPLICAS: u64 = 100_000;
pub const MAX_SERVICES: usize = 5_000;
pub const MAX_NETWORKS: usize = 1_000;
pub const MAX_ROUTES: usize = 10_000;
pub fn is_name(name: &str) -> bool {
    name.len() <= 63 && is_plain(name)
}

fn is_plain(name: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    name.bytes().all(inner) && name.starts_with(|c: char| c.is_ascii_alphanumeric())
}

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
        let message = format!(
            "secrets, configs and files total {bytes} bytes; at most {MAX_CONTENTS} are allowed"
        );
        return refuse("contents".to_owned(), message);
    }
    Ok(())
}

pub fn replicas(spec: &DeploymentSpec, nodes: usize) -> u64 {
    let count = |placement: &Placement, replicas: u32| match placement {
        Placement::Global => u64::try_from(nodes).unwrap_or(u64::MAX),
        _ => u64::from(replicas),
    };
    let services = spec.services.values();
    services.map(|it| count(&it.placement, it.replicas)).sum()
}
