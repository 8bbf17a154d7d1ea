//! The commands that show, begin and wait for copies and transfers of volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_client::messages;
use jaco_core::cluster::volume_copies::{CopyKind, TransferKind, TransferStage};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::is_same_path;
use jaco_core::notice::Notice;
use jaco_core::status::verdict::ConditionKind;
use jaco_core::time::{Timestamp, format_duration};
use jaco_core::volumes::view::sync_pair::SyncRow;
use jaco_core::volumes::view::volume_copies::{CopyRow, CopyStatus, TransferRow};
use jaco_core::volumes::view::wal_archive::WalRow;
use tokio::time::Instant;

use super::confirm::{confirm, require_consent};
use super::target::{list_filter, time, time_field, volumes};
use super::waiting::{self, for_deployment};
use crate::args::{CreateBackupArgs, WaitArgs};
use crate::clock::now;
use crate::connection::{client, with_retries};
use crate::printer::{notice_line, row, table};
use crate::{Context, Failure, archive};

/// Interval between polls of work in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum time to wait for a transfer that keeps failing. One with a deadline ends before that.
const FAILING_TIMEOUT: Duration = Duration::from_secs(90);

/// Converts an `--at` value to the text of a request.
pub(super) fn time_argument(text: Option<&str>) -> Result<String, Failure> {
    Ok(time_field(time("at", text)?.map(|range| range.last)))
}

pub(super) fn size(bytes: u64) -> String {
    archive::size(usize::try_from(bytes).unwrap_or(usize::MAX))
}

pub(super) fn age(at: Timestamp) -> String {
    format_duration(Duration::from_secs(now().since(at).as_secs()))
}

fn status_request(deployment: &str, consistent: bool) -> messages::StatusRequest {
    messages::StatusRequest {
        deployment: deployment.to_owned(),
        consistent,
        ..Default::default()
    }
}

pub(super) async fn read(
    context: &Context,
    deployment: &str,
    consistent: bool,
) -> Result<CopyStatus, Failure> {
    let client = client(&context.global)?;
    let request = status_request(deployment, consistent);
    with_retries(|| client.volume_status(request.clone())).await
}

pub(super) async fn status(context: &Context, deployment: Option<String>) -> Result<(), Failure> {
    let status = read(
        context,
        &list_filter(context, deployment)?.unwrap_or_default(),
        context.global.consistent,
    )
    .await?;
    context.printer.document(&status, |status| {
        let store = status
            .store
            .iter()
            .map(|store| format!("Store: {store}\n\n"));
        let notices = status
            .notices
            .iter()
            .map(|notice| notice_line(notice) + "\n");

        let table = render(&status.volumes);
        store.collect::<String>() + &table + &notices.collect::<String>()
    })
}

/// Returns the time of the backup that a volume was restored from, which the store still has.
pub(super) fn restored_data_at(row: &CopyRow) -> Option<Timestamp> {
    let arrival = row.arrival.as_ref()?;

    arrival
        .data_at
        .filter(|_| arrival.kind == TransferKind::Restore)
}

/// Renders the table of volumes, which `jaco status` shows too.
pub(super) fn render(rows: &[CopyRow]) -> String {
    let ago = |at| format!("{} ago", age(at));
    let rows = rows.iter().map(|row| {
        let backup = match (&row.backup, row.next_backup_at) {
            (Some(last), _) => format!("{}, {}", ago(last.at), size(last.bytes)),
            (None, Some(next)) => match restored_data_at(row) {
                Some(at) => format!("{}, restored", ago(at)),
                None => format!("first at {next}"),
            },
            (None, None) => "none".to_owned(),
        };
        let standby = match (
            row.standby_node.as_ref().zip(row.standby_at),
            row.standby_seconds,
        ) {
            _ if let Some(sync) = &row.sync => sync_standby(sync),
            (Some((node, at)), _) => format!("{node}, {}", ago(at)),
            (None, Some(_)) => "not yet".to_owned(),
            (None, None) => "none".to_owned(),
        };
        let node = row.node.as_ref().map_or("", |node| node.as_str());
        let tested = row.tested_at.map(ago).unwrap_or_default();
        row![
            row.name(),
            node,
            backup,
            tested,
            standby,
            notes(row).join("; ")
        ]
    });

    table(
        &["VOLUME", "NODE", "BACKUP", "TESTED", "STANDBY", "NOTES"],
        rows,
    )
}

fn sync_standby(sync: &SyncRow) -> String {
    let Some(node) = &sync.node else {
        return "not yet".to_owned();
    };

    match sync.lag_bytes {
        _ if sync.is_taking_over => format!("{node}, taking over"),
        _ if sync.is_synchronous => format!("{node}, synchronous"),
        Some(lag) => format!("{node}, {} MiB behind", lag >> 20),
        None if sync.obstacle.is_none() => format!("{node}, stopped"),
        None => format!("{node}, not in sync"),
    }
}

fn notes(row: &CopyRow) -> Vec<String> {
    let transfer = row.transfer.iter().map(progress);
    let errors = row
        .errors
        .iter()
        .map(|(kind, error)| format!("{} failed: {error}", kind.as_str()));
    let aside = row
        .set_aside_on
        .iter()
        .map(|node| format!("{node} keeps other data aside"));
    let wal = row.wal.iter().flat_map(wal_notes);
    transfer.chain(wal).chain(errors).chain(aside).collect()
}

fn wal_notes(wal: &WalRow) -> Vec<String> {
    let until = wal.until.map_or("now".to_owned(), |at| at.to_string());
    let window = match (wal.since, wal.gap_since) {
        (Some(since), _) => format!("restores any time from {since} to {until}"),
        (None, Some(gap)) => format!("the log has a gap from {gap} to the next backup"),
        (None, None) => "the log needs the next backup".to_owned(),
    };

    let error = wal.error.iter();
    let error = error.map(|error| format!("archiving failed: {error}"));
    let test_error = wal.test_error.iter();
    let test_error = test_error.map(|error| format!("test of the log failed: {error}"));
    [window]
        .into_iter()
        .chain(error)
        .chain(test_error)
        .collect()
}

fn progress(transfer: &TransferRow) -> String {
    let stage = match (&transfer.error, transfer.stage) {
        (Some(error), _) => return format!("{} is failing: {error}", transfer.kind.as_str()),
        (None, _) if let Some(work) = &transfer.awaits => &format!("waiting for {work} to end"),
        (None, TransferStage::Replicating) => "switching over to a standby",
        (None, TransferStage::Sending) if transfer.kind == TransferKind::Restore => {
            "scrubbing the backup"
        }
        (None, TransferStage::Sending) => "copying while the service runs",
        (None, TransferStage::Loading) => "unpacking and verifying while the service runs",
        (None, TransferStage::Stopping) => "stopping the service and saving its last changes",
        (None, TransferStage::Finishing) => "writing the volume",
    };
    format!("{} to {}: {stage}", transfer.kind.as_str(), transfer.to)
}

/// Returns the keys of the volumes that `is_busy` selects.
fn busy(status: &CopyStatus, is_busy: impl Fn(&CopyRow) -> bool) -> BTreeSet<String> {
    let rows = status.volumes.iter().filter(|row| is_busy(row));
    rows.map(|row| row.volume.clone()).collect()
}

/// Returns true if `key` refers to the volume of a row. An empty one refers to all.
fn is_named(row: &CopyRow, key: &str) -> bool {
    key.is_empty() || is_same_path(&row.volume, key)
}

fn failed(row: &CopyRow, reason: &str) -> Failure {
    Error::new(
        ErrorCode::VolumeCopyFailed,
        format!("volume {}: {reason}", row.name()),
    )
    .into()
}

/// Polls a deployment's volumes with the given keys until `is_done` holds for all of them.
async fn wait(
    context: &Context,
    mut status: CopyStatus,
    keys: &BTreeSet<String>,
    mut is_done: impl FnMut(&CopyRow) -> Result<bool, Failure>,
) -> Result<CopyStatus, Failure> {
    loop {
        status.volumes.retain(|row| keys.contains(&row.volume));
        let done = status
            .volumes
            .iter()
            .map(&mut is_done)
            .collect::<Result<Vec<_>, _>>()?;
        if !done.contains(&false) {
            return Ok(status);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = read(context, status.volumes[0].deployment.as_str(), true).await?;
        status.volumes = current.volumes;

        for notice in current.notices {
            if !status.notices.contains(&notice) {
                status.notices.push(notice);
            }
        }
    }
}

pub(super) async fn snapshot(context: &Context, args: CreateBackupArgs) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let (deployment, volume) = volumes(context, args.target.as_deref()).await?;
    let request = messages::VolumeRequest {
        deployment,
        volume,
        ..Default::default()
    };
    let status = with_retries(|| client.snapshot(request.clone())).await?;

    let mut shown = BTreeSet::new();
    let is_done = |row: &CopyRow| {
        if let Some(error) = &row.store_error
            && shown.insert(error.clone())
        {
            context
                .printer
                .note(&format!("Waiting for the store: {error}"));
        }

        let failure = row
            .errors
            .iter()
            .find(|(kind, _)| **kind != CopyKind::Standby);
        let replay_error = row.wal.as_ref().and_then(|wal| wal.test_error.as_ref());
        match failure {
            None if let Some(error) = replay_error.filter(|_| !row.is_requested) => {
                Err(failed(row, &format!("test of the log failed: {error}")))
            }
            Some((kind, reason)) => {
                Err(failed(row, &format!("{} failed: {reason}", kind.as_str())))
            }
            None => Ok(args.no_wait || !row.is_requested),
        }
    };
    let keys = busy(&status, |row| {
        row.is_requested && is_named(row, &request.volume)
    });
    let status = wait(context, status, &keys, is_done).await?;

    report(context, &status, |row| match &row.backup {
        Some(backup) if !row.is_requested => format!(
            "Backed up and tested {}: {}, of which {} were uploaded",
            row.name(),
            size(backup.bytes),
            size(backup.added_bytes)
        ),
        _ => format!("Backing up {}", row.name()),
    })?;

    if request.volume.is_empty() && !status.left_out.is_empty() {
        return Err(Failure::NotConverged(format!(
            "the backup leaves out {}; move that data to a named volume, or list its path as \
             `disposable` in jaco.yaml",
            status.left_out.join(", ")
        )));
    }
    Ok(())
}

fn report(
    context: &Context,
    status: &CopyStatus,
    line: impl Fn(&CopyRow) -> String,
) -> Result<(), Failure> {
    let lines = status.volumes.iter().map(|row| line(row) + "\n");
    context.printer.document(status, |_| lines.collect())
}

/// Waits for the transfers in `status`, showing their progress.
pub(super) async fn transferred(
    context: &Context,
    status: CopyStatus,
    no_wait: bool,
) -> Result<CopyStatus, Failure> {
    context.printer.notices(&status.notices);
    let early_notices = status.notices.len();

    let mut shown = BTreeSet::new();
    let mut failing_since = BTreeMap::new();
    let is_done = |row: &CopyRow| match (&row.transfer, &row.abandoned) {
        (Some(transfer), _) => {
            let note = format!("{}: {}", row.name(), progress(transfer));
            if shown.insert(note.clone()) {
                context.printer.note(&note);
            }

            // The cluster retries, so the transfer has not failed, and may yet replace the data.
            let since = failing_since.entry(row.name()).or_insert_with(Instant::now);
            if transfer.error.is_none() {
                *since = Instant::now();
            } else if since.elapsed() > FAILING_TIMEOUT {
                let message = format!("{note}; JACO keeps trying, see `jaco doctor`");
                return Err(Failure::NotConverged(message));
            }
            Ok(no_wait)
        }
        (None, Some(reason)) => Err(failed(row, &format!("nothing was changed: {reason}"))),
        (None, None) => Ok(true),
    };

    let keys = busy(&status, |row| row.transfer.is_some());
    let status = wait(context, status, &keys, is_done).await?;
    context.printer.notices(&status.notices[early_notices..]);
    Ok(status)
}

/// Waits for the transfers of a deployment that another command has begun.
pub(super) async fn await_transfers(context: &Context, deployment: &str) -> Result<(), Failure> {
    let status = read(context, deployment, true).await?;

    transferred(context, status, false).await.map(drop)
}

pub(super) fn arrival(row: &CopyRow) -> String {
    match (&row.transfer, &row.arrival) {
        (None, Some(arrival))
            if arrival.kind == TransferKind::Restore && arrival.data_at.is_none() =>
        {
            format!("{} is on {}, and is empty", row.name(), arrival.node)
        }
        (None, Some(arrival)) => {
            let data = arrival
                .data_at
                .map(|at| format!(", with the data of {at} ({} old)", age(at)));
            format!(
                "{} is on {}{}",
                row.name(),
                arrival.node,
                data.unwrap_or_default()
            )
        }
        _ => format!("{} is on its way", row.name()),
    }
}

/// Waits for the transfers in `status`, and then for the services that use their volumes.
pub(super) async fn finish(
    context: &Context,
    status: CopyStatus,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let status = transferred(context, status, waiting.is_declined()).await?;

    report(context, &status, arrival)?;
    await_services(context, &status, waiting).await
}

async fn await_services(
    context: &Context,
    status: &CopyStatus,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let Some(first) = status.volumes.first().filter(|_| !waiting.is_declined()) else {
        return Ok(());
    };
    let deployment = first.deployment.as_str();

    // While another volume is on a lost node, the deployment as a whole cannot converge.
    let lost_nodes = waiting::read(context, deployment).await?.unreachable_nodes;
    let volumes = read(context, deployment, true).await?.volumes;
    let Some(lost) = volumes.iter().find(|row| {
        row.node
            .as_ref()
            .is_some_and(|node| lost_nodes.contains(node))
    }) else {
        return for_deployment(context, deployment, waiting).await;
    };

    let name = lost.name();
    context.printer.note(&format!(
        "{name} is still on a lost node; see `jaco doctor`."
    ));

    let services = status.volumes.iter().flat_map(|row| &row.services);
    waiting::for_services(context, deployment, &services.collect::<Vec<_>>(), waiting).await
}

pub(super) async fn move_volume(
    context: &Context,
    request: messages::VolumeRequest,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let status = with_retries(|| client.move_volume(request.clone())).await?;
    finish(context, status, waiting).await
}

pub(super) async fn promote(
    context: &Context,
    request: messages::VolumeRequest,
    yes: bool,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let status = read(context, &request.deployment, true).await?;
    let row = status
        .volumes
        .iter()
        .find(|row| row.volume == request.volume);
    if let Some(sync) = row.and_then(|row| row.sync.as_ref())
        && let Some(at) = sync.complete_at
    {
        let consequence = format!(
            "The standby is not synchronous, and may lack the commits since {at} ({} ago). Make \
             sure that the primary's host is off.",
            age(at)
        );
        require_consent(context, &consequence, yes)?;
    }
    if let Some((node, at)) = row.and_then(|row| row.node.as_ref().zip(row.standby_at)) {
        let mut consequence = format!(
            "The standby copy is {} old. Make sure that {node} is off: if it is only cut off, its \
             containers may still be writing.",
            age(at)
        );

        let backup = row.and_then(|row| row.backup.as_ref());
        if row.is_some_and(|row| row.wal.as_ref().is_some_and(WalRow::is_current)) {
            consequence += " `jaco backup restore` also brings back the commits since then.";
            require_consent(context, &consequence, yes)?;
        } else if let Some(newer) = backup.filter(|backup| backup.at > at) {
            consequence += &format!(
                " A newer backup is {} old; see `jaco backup restore`.",
                age(newer.at)
            );
            require_consent(context, &consequence, yes)?;
        } else {
            confirm(context, &consequence, yes)?;
        }
    }
    let client = client(&context.global)?;
    let status = with_retries(|| client.promote_volume(request.clone())).await?;
    finish(context, status, waiting).await
}

pub(super) async fn cancel(
    context: &Context,
    request: messages::VolumeRequest,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let status = with_retries(|| client.cancel_transfer(request.clone())).await?;

    // A volume that had no data before the transfer is now lost, and the notice has the remedies.
    let name = format!("{}/{}", request.deployment, request.volume);
    for verdict in waiting::read(context, &request.deployment).await?.verdicts {
        for condition in verdict.conditions {
            if let (ConditionKind::DataAtRisk, Some(advice)) = (condition.kind, condition.advice) {
                context.printer.notice(&Notice::Problem {
                    problem: condition.message,
                    advice,
                });
            }
        }
    }

    let line = format!("{name} stays as it was\n");
    context.printer.document(&status, |_| line)
}
