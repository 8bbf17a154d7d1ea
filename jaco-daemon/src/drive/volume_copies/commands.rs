//! Runs the commands before and after a backup in a replica's container.

use std::time::Duration;

use async_trait::async_trait;
use jaco_core::id::DeploymentName;
use jaco_core::node::health::intervals::LOCK_INTERVAL;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_exec::{
    ExecInput, ExecInputs, ExecOutput, ExecOutputs, ExecRequest,
};
use jaco_core::ports::volume_copies::VolumeCheck;
use jaco_core::time::format_duration;
use tokio::time::timeout;

use super::copier::Copier;
use super::overdue::ReplicaCommand;
use crate::services::copy_error::CopyError;

/// Number of bytes from the end of a failed command's error output that are reported.
const LAST_BYTES: usize = 400;
/// Number of bytes that are redacted before that cut, after which the rest of a secret would not
/// be recognized.
const READ_BYTES: usize = 2_000;
/// Maximum time to wait for a killed command to end.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

struct ClosedInput;

#[async_trait]
impl ExecInputs for ClosedInput {
    async fn next(&mut self) -> Option<ExecInput> {
        None
    }
}

/// Returns the error for a command that exited with `code`, unless that is zero.
pub(super) fn check_exit(key: &str, code: i64, output: &str) -> Result<(), CopyError> {
    if code == 0 {
        return Ok(());
    }

    // The reason becomes a cell of a table.
    let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
    let reason = format!("the `{key}` command exited with code {code}: {output}");
    Err(CopyError::Failed(
        reason.trim_end_matches([':', ' ']).to_owned(),
    ))
}

/// Returns the error for a command that has exceeded its timeout.
pub(super) fn timed_out(key: &str, limit: Duration) -> CopyError {
    let limit = format_duration(limit);
    CopyError::Failed(format!(
        "the `{key}` command did not end within {limit} (`backup.timeout`)"
    ))
}

impl Copier {
    /// Runs the commands of the setting `key` in order, and stops at the first failure.
    pub(super) async fn run_commands(
        &self,
        owner: &DeploymentName,
        key: &str,
        commands: &[ReplicaCommand],
        limit: Duration,
    ) -> Result<(), CopyError> {
        for command in commands {
            self.require_ended(key, command)?;

            let started = timeout(limit, self.start_command(command)).await;
            let mut outputs = started.map_err(|_| timed_out(key, limit))??;
            let Ok(ended) = timeout(limit, wait_for_exit(outputs.as_mut())).await else {
                self.kill_command(command, outputs).await;
                return Err(timed_out(key, limit));
            };

            let (code, errors) = ended?;
            let errors = self.redact(owner, &String::from_utf8_lossy(&errors)).await;
            let start = errors.ceil_char_boundary(errors.len().saturating_sub(LAST_BYTES));
            check_exit(key, code, &errors[start..])?;
        }
        Ok(())
    }

    /// Fails if an earlier backup has left this command running.
    pub(super) fn require_ended(
        &self,
        key: &str,
        command: &ReplicaCommand,
    ) -> Result<(), CopyError> {
        if self.overdue.contains(command) {
            return Err(CopyError::Failed(format!(
                "the `{key}` command of an earlier backup is still running in {}; end it, or \
                 restart the service",
                command.0
            )));
        }
        Ok(())
    }

    /// Kills an overdue command. One that survives is not started again until it ends.
    async fn kill_command(&self, command: &ReplicaCommand, outputs: Box<dyn ExecOutputs>) {
        let id = outputs.id();
        self.overdue.watch(&*self.member.executor, command, outputs);
        let Some(id) = id else {
            return;
        };

        let killed = async {
            if let Err(error) = self.node.containers().kill(&id).await {
                tracing::warn!(subsystem = "runtime", %error, "failed to kill backup command");
                return;
            }
            while self.overdue.contains(command) {
                tokio::time::sleep(LOCK_INTERVAL).await;
            }
        };
        let _ = timeout(KILL_TIMEOUT, killed).await;
    }

    /// Runs a `check` of `owner`. Its output and errors have none of that one's secrets.
    pub(super) async fn run_check(
        &self,
        owner: &DeploymentName,
        volume: &str,
        check: &VolumeCheck,
    ) -> Result<(i64, String), RuntimeError> {
        let mut check = check.clone();
        check.image = self.images.find(&check.image).await?.unwrap_or(check.image);

        let ended = self.helpers.check(volume, &check).await;
        self.redact_outcome(owner, ended).await
    }

    /// Removes the secrets of `owner` from the output or the error of a helper's command.
    pub(super) async fn redact_outcome(
        &self,
        owner: &DeploymentName,
        ended: Result<(i64, String), RuntimeError>,
    ) -> Result<(i64, String), RuntimeError> {
        match ended {
            Ok((code, output)) => Ok((code, self.redact(owner, &output).await)),
            Err(RuntimeError::Refused(reason)) => {
                Err(RuntimeError::Refused(self.redact(owner, &reason).await))
            }
            Err(error) => Err(error),
        }
    }

    pub(super) async fn redact(&self, owner: &DeploymentName, message: &str) -> String {
        match self.member.state().deployments.get(owner) {
            Some(deployment) => self.blobs.secret_values(deployment).await.mask(message),
            None => String::new(),
        }
    }

    async fn start_command(
        &self,
        (replica, command): &ReplicaCommand,
    ) -> Result<Box<dyn ExecOutputs>, CopyError> {
        let request = ExecRequest {
            command: command.clone(),
            ..ExecRequest::default()
        };

        let started = self
            .node
            .containers()
            .exec(replica, &request, Box::new(ClosedInput));
        Ok(started.await?)
    }
}

/// Returns the exit code of a command, and the end of its error output.
async fn wait_for_exit(outputs: &mut dyn ExecOutputs) -> Result<(i64, Vec<u8>), CopyError> {
    let mut errors = Vec::new();
    while let Some(output) = outputs.next().await {
        match output? {
            // Standard output may be a dump, and the reason is visible to every reader.
            ExecOutput::Stdout(_) => {}
            ExecOutput::Stderr(bytes) => {
                errors.extend(bytes);
                errors.drain(..errors.len().saturating_sub(READ_BYTES));
            }
            ExecOutput::Exit(code) => return Ok((code, errors)),
        }
    }
    Err(CopyError::Failed(
        "a command ended without an exit code".to_owned(),
    ))
}
