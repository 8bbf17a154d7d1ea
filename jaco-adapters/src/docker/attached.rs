//! Containers that somebody attaches to: connected before they start, so that nothing of their
//! output is missed, and kept until the caller comes.

use std::collections::BTreeMap;

use bollard::container::AttachContainerResults;
use bollard::errors::Error;
use bollard::exec::ResizeExecOptions;
use bollard::query_parameters::{
    AttachContainerOptionsBuilder, ResizeContainerTTYOptionsBuilder, WaitContainerOptions,
};
use futures::StreamExt;
use jaco_core::id::ReplicaId;
use jaco_core::ports::container_exec::TerminalSize;
use parking_lot::Mutex;

use super::engine::{DockerEngine, SHORT};
use super::error::DockerFailure;

/// The engine cuts off whoever types these. Nobody does.
pub(super) const DETACH_KEYS: &str = "ctrl-@,ctrl-^,ctrl-@,ctrl-^,ctrl-@";

/// What a caller is connected to, by the engine's name.
#[derive(Clone)]
pub(super) enum AttachTarget {
    Exec(String),
    Container(String),
}

/// The connections that nobody has taken yet.
#[derive(Default)]
pub(super) struct Attached(Mutex<BTreeMap<ReplicaId, AttachContainerResults>>);

impl std::fmt::Debug for Attached {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.lock().keys()).finish()
    }
}

impl Attached {
    /// Connects to a container that was made and not started.
    pub(super) async fn connect(
        &self,
        engine: &DockerEngine,
        name: &ReplicaId,
    ) -> Result<(), DockerFailure> {
        let docker = engine.client().await?.docker;
        let options = AttachContainerOptionsBuilder::new()
            .stream(true)
            .stdin(true)
            .stdout(true)
            .stderr(true)
            .detach_keys(DETACH_KEYS)
            .build();
        let attached = docker.attach_container(name.as_str(), Some(options));
        let attached = engine.within(SHORT, attached).await?;
        self.0.lock().insert(name.clone(), attached);
        Ok(())
    }

    /// The connection to a container; none when somebody has it already.
    pub(super) fn take(&self, name: &ReplicaId) -> Option<AttachContainerResults> {
        self.0.lock().remove(name)
    }
}

impl AttachTarget {
    /// A terminal of another size is only ugly.
    pub(super) async fn resize(&self, engine: &DockerEngine, size: TerminalSize) {
        let Ok(client) = engine.client().await else {
            return;
        };
        let resized = async {
            match self {
                Self::Exec(id) => {
                    let options = ResizeExecOptions {
                        height: size.rows,
                        width: size.columns,
                    };
                    client.docker.resize_exec(id, options).await
                }
                Self::Container(name) => {
                    let options = ResizeContainerTTYOptionsBuilder::new()
                        .h(size.rows.into())
                        .w(size.columns.into());
                    let resized = client.docker.resize_container_tty(name, options.build());
                    resized.await
                }
            }
        };
        let _ = engine.within(SHORT, resized).await;
    }

    pub(super) async fn exit_code(&self, engine: &DockerEngine) -> Result<i64, DockerFailure> {
        match self {
            Self::Exec(id) => {
                let docker = engine.client().await?.docker;
                let ended = engine.within(SHORT, docker.inspect_exec(id)).await?;
                Ok(ended.exit_code.unwrap_or_default())
            }
            Self::Container(name) => exit_code(engine, name).await,
        }
    }
}

/// The exit code of a container whose output has ended.
async fn exit_code(engine: &DockerEngine, name: &str) -> Result<i64, DockerFailure> {
    let docker = engine.client().await?.docker;
    let mut ended = Box::pin(docker.wait_container(name, None::<WaitContainerOptions>));
    let ended = async {
        match ended.next().await {
            Some(Ok(ended)) => Ok(ended.status_code),
            Some(Err(Error::DockerContainerWaitError { code, .. })) => Ok(code),
            Some(Err(error)) => Err(error),
            None => Ok(0),
        }
    };
    engine.within(SHORT, ended).await
}
