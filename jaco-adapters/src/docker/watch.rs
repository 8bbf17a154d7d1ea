//! Converts the engine's event stream into wake-ups.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use bollard::Docker;
use bollard::query_parameters::{EventsOptions, EventsOptionsBuilder};
use futures::StreamExt;
use jaco_core::id::ClusterId;
use jaco_core::node::containers::labels::CLUSTER_LABEL;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::RuntimeEvents;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::engine::{DockerEngine, SHORT_TIMEOUT};
use super::error::DockerFailure;
use super::inspections::InspectionCache;

/// Events that can change an observation. Excludes the exec events that health checks produce every
/// few seconds.
const ACTIONS: [&str; 10] = [
    "create",
    "start",
    "die",
    "oom",
    "destroy",
    "pause",
    "unpause",
    "rename",
    "restart",
    "health_status",
];

/// Wake-ups from one event stream. Unconsumed events are coalesced into one wake-up.
pub(super) struct DockerEvents {
    wakes: mpsc::Receiver<Result<(), RuntimeError>>,
    reader: AbortHandle,
}

/// Subscribes to container events. No event after the call is lost: the stream starts at the
/// current time, even if its reader task connects later.
pub(super) async fn subscribe(
    engine: &DockerEngine,
    cluster: &ClusterId,
    cache: Arc<InspectionCache>,
) -> Result<DockerEvents, DockerFailure> {
    let options = options(cluster);
    let docker = engine.client().await?.docker;
    engine.within(SHORT_TIMEOUT, docker.ping()).await?;
    let (sender, wakes) = mpsc::channel(1);
    let reader = tokio::spawn(read(docker, options, cache, sender)).abort_handle();
    Ok(DockerEvents { wakes, reader })
}

fn options(cluster: &ClusterId) -> EventsOptions {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let since = format!("{}.{:09}", now.as_secs(), now.subsec_nanos());
    let filters = HashMap::from([
        ("type", vec!["container".to_owned()]),
        ("label", vec![format!("{CLUSTER_LABEL}={cluster}")]),
        ("event", ACTIONS.map(str::to_owned).to_vec()),
    ]);
    EventsOptionsBuilder::new()
        .since(&since)
        .filters(&filters)
        .build()
}

async fn read(
    docker: Docker,
    options: EventsOptions,
    cache: Arc<InspectionCache>,
    wakes: mpsc::Sender<Result<(), RuntimeError>>,
) {
    let mut events = Box::pin(docker.events(Some(options)));
    let end = loop {
        let next = tokio::select! {
            next = events.next() => next,
            () = cache.recovered.notified() => {
                drop(wakes.try_send(Ok(())));
                continue;
            }
        };
        match next {
            Some(Ok(event)) => {
                let id = event.actor.and_then(|actor| actor.id).unwrap_or_default();
                cache.invalidate(&id);
                if event.action.as_deref() == Some("start") {
                    cache.note_start(&id);
                }
                // If the channel is full, the pending wake-up covers this event too.
                drop(wakes.try_send(Ok(())));
            }
            Some(Err(error)) => break DockerFailure::from(error),
            None => break DockerFailure::Unreachable("the event stream ended".to_owned()),
        }
    };
    drop(cache);
    drop(wakes.send(Err(end.into())).await);
}

#[async_trait]
impl RuntimeEvents for DockerEvents {
    async fn changed(&mut self) -> Result<(), RuntimeError> {
        let ended = || RuntimeError::Unreachable("the event stream ended".to_owned());
        self.wakes.recv().await.ok_or_else(ended)?
    }
}

impl Drop for DockerEvents {
    fn drop(&mut self) {
        self.reader.abort();
    }
}
