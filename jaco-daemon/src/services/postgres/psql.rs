//! Runs a script in the container of a PostgreSQL, and talks to the `psql` that it starts.

use std::time::Duration;

use async_trait::async_trait;
use jaco_core::id::ReplicaId;
use jaco_core::ports::ContainerExec;
use jaco_core::ports::container_exec::{
    ExecInput, ExecInputs, ExecOutput, ExecOutputs, ExecRequest, RESIDENT_COMMAND,
};
use jaco_core::volumes::wal_archive::pieces::MAX_PIECE_BYTES;
use tokio::sync::mpsc;

use crate::services::copy_error::CopyError;

/// The line that `psql` prints after each reply.
const END_OF_REPLY: &str = "jaco-end-of-reply\n";
/// Maximum time for a reply. It includes the pause for a backup.
const REPLY_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum size of a reply, which the container controls.
const MAX_REPLY_BYTES: usize = 2 * MAX_PIECE_BYTES as usize;
/// Number of bytes from the end of the error output that are reported.
const ERROR_BYTES: usize = 400;

/// A script that runs in a replica's container.
pub(crate) struct PsqlSession {
    commands: mpsc::UnboundedSender<String>,
    outputs: Box<dyn ExecOutputs>,
    errors: Vec<u8>,
}

struct SessionInput(mpsc::UnboundedReceiver<String>);

#[async_trait]
impl ExecInputs for SessionInput {
    async fn next(&mut self) -> Option<ExecInput> {
        Some(ExecInput::Data(self.0.recv().await?.into_bytes()))
    }
}

impl PsqlSession {
    /// Starts a script, which has the functions of `common.sh` and `connect.sh`.
    pub(super) async fn start(
        containers: &dyn ContainerExec,
        replica: &ReplicaId,
        script: &str,
        arguments: &[&str],
    ) -> Result<Self, CopyError> {
        let script = [
            include_str!("common.sh"),
            include_str!("connect.sh"),
            script,
        ]
        .concat();
        let command = ["sh", "-c", &script, RESIDENT_COMMAND, ""].into_iter();
        let request = ExecRequest {
            command: command
                .chain(arguments.iter().copied())
                .map(str::to_owned)
                .collect(),
            ..ExecRequest::default()
        };

        let (commands, input) = mpsc::unbounded_channel();
        let outputs = containers.exec(replica, &request, Box::new(SessionInput(input)));
        Ok(Self {
            commands,
            outputs: outputs.await?,
            errors: Vec::new(),
        })
    }

    /// Returns the line that the script prints before it takes commands, or at its end.
    pub(super) async fn first_line(&mut self) -> Result<String, CopyError> {
        Ok(String::from_utf8_lossy_owned(self.read_until("\n").await?))
    }

    /// Returns the free space on the disk of the log.
    pub(crate) async fn free_bytes(&mut self) -> Result<u64, CopyError> {
        let table = self.query(r#"\! df -Pk "$PGDATA""#).await?;

        let kibibytes = || {
            table
                .lines()
                .last()?
                .split_whitespace()
                .nth(3)?
                .parse()
                .ok()
        };
        kibibytes()
            .map(|count: u64| count.saturating_mul(1_024))
            .ok_or_else(unexpected_reply)
    }

    pub(super) async fn query(&mut self, command: &str) -> Result<String, CopyError> {
        let reply = self.request(command).await?;

        Ok(String::from_utf8_lossy(&reply).trim().to_owned())
    }

    pub(super) async fn request(&mut self, command: &str) -> Result<Vec<u8>, CopyError> {
        // If the command has ended, its output has the reason.
        drop(
            self.commands
                .send(format!("{command}\n\\echo {END_OF_REPLY}")),
        );

        self.read_until(END_OF_REPLY).await
    }

    async fn read_until(&mut self, end: &str) -> Result<Vec<u8>, CopyError> {
        let read = async {
            let mut reply = Vec::new();
            while !reply.ends_with(end.as_bytes()) {
                match self.outputs.next().await.transpose()? {
                    Some(ExecOutput::Stdout(_)) if reply.len() > MAX_REPLY_BYTES => {
                        return Err(unexpected_reply());
                    }
                    Some(ExecOutput::Stdout(bytes)) => reply.extend(bytes),
                    Some(ExecOutput::Stderr(bytes)) => {
                        self.errors.extend(bytes);
                        self.errors
                            .drain(..self.errors.len().saturating_sub(ERROR_BYTES));
                    }
                    Some(ExecOutput::Exit(_)) | None => return Err(ended(&self.errors)),
                }
            }

            reply.truncate(reply.len() - end.len());
            Ok(reply)
        };

        let silent = || CopyError::Failed("PostgreSQL does not respond".to_owned());
        let reply = tokio::time::timeout(REPLY_TIMEOUT, read).await;
        reply.unwrap_or_else(|_| Err(silent()))
    }
}

fn ended(errors: &[u8]) -> CopyError {
    let errors = String::from_utf8_lossy(errors);
    let words = Vec::from_iter(errors.split_whitespace()).join(" ");

    CopyError::Failed(match words.strip_prefix("jaco: ") {
        Some(own) => own.to_owned(),
        None => format!("cannot use PostgreSQL: {words}"),
    })
}

pub(super) fn unexpected_reply() -> CopyError {
    CopyError::Failed("the tools in the image have printed an unexpected reply".to_owned())
}
