//! Finds the containers that JACO has created. Their labels may come from an image, so every search
//! goes through [`ContainerRole`].

use std::collections::HashMap;

use bollard::models::{ContainerInspectResponse, ContainerSummary};
use bollard::query_parameters::ListContainersOptionsBuilder;
use jaco_core::node::containers::labels::ContainerRole;

use super::engine::{DockerEngine, SHORT_TIMEOUT};
use super::error::DockerFailure;

/// Lists the containers with a role, in any state, that match the engine's `filters`.
pub(super) async fn list(
    engine: &DockerEngine,
    role: ContainerRole,
    filters: &[(&str, &str)],
) -> Result<Vec<ContainerSummary>, DockerFailure> {
    let mut by_key: HashMap<&str, Vec<&str>> = HashMap::new();
    for (key, value) in filters {
        by_key.entry(key).or_default().push(value);
    }
    let options = ListContainersOptionsBuilder::new()
        .all(true)
        .filters(&by_key)
        .build();

    let docker = engine.client().await?.docker;
    let mut listed = engine
        .within(SHORT_TIMEOUT, docker.list_containers(Some(options)))
        .await?;

    listed.retain(|container| {
        let mut names = container.names.iter().flatten();
        names.any(|name| {
            role_of(name, container.image.as_deref(), container.labels.as_ref()) == Some(role)
        })
    });
    Ok(listed)
}

pub(super) fn is_replica(container: &ContainerInspectResponse) -> bool {
    let (Some(name), Some(config)) = (&container.name, &container.config) else {
        return false;
    };

    role_of(name, config.image.as_deref(), config.labels.as_ref()) == Some(ContainerRole::Replica)
}

fn role_of(
    name: &str,
    image: Option<&str>,
    labels: Option<&HashMap<String, String>>,
) -> Option<ContainerRole> {
    let label = |key: &str| labels?.get(key).map(String::as_str);

    ContainerRole::of(
        name.trim_start_matches('/'),
        image.unwrap_or_default(),
        label,
    )
}
