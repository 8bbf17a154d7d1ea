//! Runs `jaco exec` or `jaco cp` in a private copy of a service on a backup.

use jaco_client::messages;
use jaco_core::error::Error;

use super::follow::require_converged;
use super::preview::await_data;
use super::rehearsal::{new_name, removing_afterwards};
use super::volume_copies::time_argument;
use crate::args::BackupChoice;
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// Maximum time for unpacking the backup, in seconds. A large one takes hours.
const DATA_TIMEOUT: u64 = 6 * 3_600;
/// Maximum time for the start of the copy, in seconds. A database replays its log first.
const START_TIMEOUT: u64 = 1_800;

/// Starts the copy of `target`, passes its `<deployment>/<service>` to `work`, and removes it.
pub(super) async fn with_copy(
    context: &Context,
    target: &str,
    backup: &BackupChoice,
    work: impl AsyncFnOnce(String) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let Some((deployment, service)) = target.split_once('/') else {
        let message =
            format!("a backup opens in a service; write <deployment>/<service>, not {target}");
        return Err(Error::invalid("target", message).into());
    };

    let name = new_name(&deployment.into());
    let request = messages::OpenBackupRequest {
        name: name.to_string(),
        service: service.to_owned(),
        snapshot: backup.snapshot.clone().unwrap_or_default(),
        at: time_argument(backup.at.as_deref())?,
    };

    let client = client(&context.global)?;
    let session = async {
        let opened = with_retries(|| client.open_backup(request.clone())).await?;
        context
            .printer
            .note(&format!("Starting a copy of {target} as {name}"));
        context.printer.notices(&opened.notices);

        await_data(&client, &name, DATA_TIMEOUT).await?;
        require_converged(context, &opened, START_TIMEOUT).await?;
        work(format!("{name}/{service}")).await
    };
    removing_afterwards(context, &client, &name, session).await
}
