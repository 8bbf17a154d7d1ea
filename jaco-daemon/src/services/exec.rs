//! Starts commands between the pauses of volume copies, since Docker refuses to start one in a
//! paused container.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::id::ReplicaId;
use jaco_core::node::health::intervals::{EXEC_PAUSE_TIMEOUT, EXEC_START_GRACE};
use jaco_core::ports::container_exec::{ExecInputs, ExecOutputs, ExecRequest, Process};
use jaco_core::ports::{ContainerExec, RuntimeError};
use tokio::time::{sleep, timeout};

use super::volumes::VolumeService;
use crate::ports::Executor;

/// The containers of this node, as `jaco exec` and `jaco cp` reach them.
pub(crate) struct ExecService {
    pub(crate) engine: Arc<dyn ContainerExec>,
    pub(crate) volumes: Arc<VolumeService>,
    pub(crate) executor: Arc<dyn Executor>,
}

#[async_trait]
impl ContainerExec for ExecService {
    async fn exec(
        &self,
        replica: &ReplicaId,
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError> {
        if request.process != Process::New {
            return self.engine.exec(replica, request, input).await;
        }

        let resumed = self.volumes.defer_pauses(replica);
        let deferral = timeout(EXEC_PAUSE_TIMEOUT, resumed).await.map_err(|_| {
            RuntimeError::Refused(format!(
                "a copy of its volume has kept the container paused for {} s; retry when that \
                 copy has ended",
                EXEC_PAUSE_TIMEOUT.as_secs()
            ))
        })?;
        let outputs = self.engine.exec(replica, request, input).await?;

        self.executor.spawn(Box::pin(async move {
            sleep(EXEC_START_GRACE).await;
            drop(deferral);
        }));
        Ok(outputs)
    }

    async fn kill(&self, id: &str) -> Result<(), RuntimeError> {
        self.engine.kill(id).await
    }
}
