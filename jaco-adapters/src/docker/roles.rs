//! Finds the containers that JACO has created. Their labels may come from an image, so every search
//! goes through [`ContainerRole`].

use std::collections::HashMap;

use bollard::models::{ContainerInspectResponse, ContainerSummary};
use bollard::query_parameters::ListContainersOptionsBuilder;
use jaco_core::node::containers::labels::ContainerRole;
use jaco_core::ports::container_runtime::ForeignMount;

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

/// Lists the writable mounts of the running containers that have no role.
pub(super) async fn foreign_mounts(
    engine: &DockerEngine,
) -> Result<Vec<ForeignMount>, DockerFailure> {
    let docker = engine.client().await?.docker;
    let listing = docker.list_containers(Some(ListContainersOptionsBuilder::new().build()));

    let mut found = Vec::new();
    for container in engine.within(SHORT_TIMEOUT, listing).await? {
        // The other names are those of links, such as `/web/db`.
        let names = container.names.iter().flatten();
        let Some(name) = names.min_by_key(|name| name.matches('/').count()) else {
            continue;
        };
        if role_of(name, container.image.as_deref(), container.labels.as_ref()).is_some() {
            continue;
        }

        let mounts = container.mounts.into_iter().flatten();
        for mount in mounts.filter(|mount| mount.rw == Some(true)) {
            let source = mount.name.filter(|name| !name.is_empty()).or(mount.source);
            found.extend(source.map(|source| ForeignMount {
                container: name.trim_start_matches('/').to_owned(),
                source,
            }));
        }
    }
    Ok(found)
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
