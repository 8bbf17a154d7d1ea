//! Reads from this machine's Docker for checks that a command can do without.
//!
//! These go to the engine's socket, because `docker` takes longer to start than the command to run.

use std::time::Duration;

use bollard::Docker;
use bollard::query_parameters::InspectImageOptions;
use jaco_core::moving::stack::ComposeContainer;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::compose::{describe, docker};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the names, labels and mounts of the running containers, or none if Docker is missing or
/// slow.
pub(in crate::commands) async fn running() -> Vec<ComposeContainer> {
    let list = async { Docker::connect_with_defaults()?.list_containers(None).await };
    let Ok(Ok(containers)) = timeout(TIMEOUT, list).await else {
        return Vec::new();
    };

    let described = containers.into_iter().map(|container| {
        describe(&json!({
            "Name": container.names.unwrap_or_default().last(),
            "Config": {"Labels": container.labels},
            "Mounts": container.mounts,
        }))
    });
    described.collect()
}

/// Inspects an image. Returns `None` if it is missing, or Docker is missing or slow.
pub(in crate::commands) async fn image(name: &str) -> Option<Value> {
    let inspect = async {
        if let Ok(engine) = Docker::connect_with_defaults() {
            return Some(json!(
                engine
                    .inspect_image(name, None::<InspectImageOptions>)
                    .await
                    .ok()?
            ));
        }

        // A CI runner often builds on an engine behind TLS or SSH, which only `docker` can reach.
        let output = docker(&["image", "inspect", "--format", "{{json .}}", "--", name]).await;
        serde_json::from_str(&output.ok()?).ok()
    };

    timeout(TIMEOUT, inspect).await.ok()?
}
