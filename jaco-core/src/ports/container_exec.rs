//! Runs commands in this node's containers (`jaco exec`).

use std::collections::BTreeMap;

use async_trait::async_trait;

use super::RuntimeError;
pub use crate::cluster::one_off::TerminalSize;
use crate::id::ReplicaId;

/// An argument of the commands that run as long as their container. A pause does not wait for them.
pub const RESIDENT_COMMAND: &str = "jaco-resident";

/// Runs commands in containers.
#[async_trait]
pub trait ContainerExec: Send + Sync + 'static {
    /// Starts a command in a replica's container, and feeds it `input` until that ends.
    async fn exec(
        &self,
        replica: &ReplicaId,
        request: &ExecRequest,
        input: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError>;

    /// Kills a command and the processes that it has started. `id` is from [`ExecOutputs::id`].
    async fn kill(&self, id: &str) -> Result<(), RuntimeError> {
        Err(RuntimeError::Refused(format!(
            "this runtime cannot kill {id}"
        )))
    }
}

/// The process that a caller connects to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Process {
    /// A new process in the replica's container.
    #[default]
    New,
    /// The container's main process, from its start. Only the first caller can attach.
    Own,
    /// The process that listens on this TCP port of the container.
    Listening(u16),
}

/// A request to run or attach to a process in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecRequest {
    pub process: Process,
    /// The command line, for [`Process::New`].
    pub command: Vec<String>,
    /// The size of the terminal to allocate, if any.
    pub terminal: Option<TerminalSize>,
    /// A user name or id. Defaults to the container's user.
    pub user: Option<String>,
    /// Variables in addition to those of the container.
    pub environment: BTreeMap<String, String>,
    pub working_dir: Option<String>,
}

/// An input event for a running command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecInput {
    Data(Vec<u8>),
    /// The terminal was resized.
    Resize(TerminalSize),
}

/// An output event of a running command. The exit code comes last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecOutput {
    Stdout(Vec<u8>),
    Stderr(Vec<u8>),
    Exit(i64),
}

/// The input stream of a command.
#[async_trait]
pub trait ExecInputs: Send + 'static {
    /// Returns the next input event, or `None` at the end.
    async fn next(&mut self) -> Option<ExecInput>;
}

/// The output stream of a command.
#[async_trait]
pub trait ExecOutputs: Send {
    /// Returns the next output event, or `None` after the exit code.
    async fn next(&mut self) -> Option<Result<ExecOutput, RuntimeError>>;

    /// Returns the engine's ID of a command that keeps running after this stream is dropped.
    fn id(&self) -> Option<String> {
        None
    }
}
