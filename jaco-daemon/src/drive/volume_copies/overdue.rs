//! Tracks the commands of backups that have exceeded their timeout.
//!
//! A command can survive its kill, as on a hanging disk. A retry must not start a second dump then.

use std::collections::BTreeMap;

use futures::FutureExt;
use futures::future::RemoteHandle;
use jaco_core::id::ReplicaId;
use jaco_core::ports::container_exec::ExecOutputs;
use parking_lot::Mutex;

use crate::ports::Executor;

/// A replica, and a command line that runs in it.
pub(super) type ReplicaCommand = (ReplicaId, Vec<String>);

/// The overdue commands, each with the task that reads its output to the end.
#[derive(Default)]
pub(crate) struct OverdueCommands(Mutex<BTreeMap<ReplicaCommand, RemoteHandle<()>>>);

impl OverdueCommands {
    pub(super) fn watch(
        &self,
        executor: &dyn Executor,
        command: &ReplicaCommand,
        mut outputs: Box<dyn ExecOutputs>,
    ) {
        let reader =
            executor.spawn_owned(async move { while let Some(Ok(_)) = outputs.next().await {} });

        self.0.lock().insert(command.clone(), reader);
    }

    /// Returns true if the command is still running.
    pub(super) fn contains(&self, command: &ReplicaCommand) -> bool {
        let mut commands = self.0.lock();
        commands.retain(|_, reader| reader.now_or_never().is_none());
        commands.contains_key(command)
    }
}
