//! `jaco backup restore-cluster` from a store, and `jaco backup list`.

use std::time::{Duration, Instant};

use jaco_client::messages;
use jaco_core::notice::Notice;
use jaco_core::time::format_duration;
use jaco_core::volumes::view::recovery::{ClusterRestore, RestoredDeployment, StoreListing};

use super::target::time;
use super::volume_copies::{self, age, restored_data_at, size};
use super::volume_store::{read_password, store_request};
use super::waiting::for_deployment;
use crate::args::{RestoreArgs, StoreAccessArgs, WaitArgs};
use crate::connection::{client, with_retries};
use crate::printer::{notice_line, plain, row, table};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, args: RestoreArgs) -> Result<(), Failure> {
    let request = messages::ClusterRestoreRequest {
        at_ms: time("at", args.at.as_deref())?.map(|range| range.last.0),
        store: Some(access(context, args.store)?),
        epoch: args.epoch.unwrap_or_default(),
        drill: args.drill,
        allow_empty: args.allow_empty,
        keep_tokens: args.keep_tokens,
    };

    let started = Instant::now();
    let client = client(&context.global)?;
    let mut restore = with_retries(|| client.restore_cluster(request.clone())).await?;
    context.printer.notices(&restore.notices);

    let mut failed = Vec::new();
    for (name, outcome) in &mut restore.deployments {
        if outcome.failure.is_none() {
            context.printer.note(&format!("Waiting for {name}"));
            let served = await_deployment(context, name.as_str(), outcome, args.timeout).await;
            outcome.failure = served.err().map(|failure| failure.to_string());
        }
        failed.extend(outcome.failure.as_ref().map(|_| name.to_string()));
    }

    restore.seconds = started.elapsed().as_secs();
    context.printer.document(&restore, render_restore)?;
    if failed.is_empty() {
        return Ok(());
    }
    Err(Failure::NotConverged(format!(
        "not restored: {}; the same command continues",
        failed.join(", ")
    )))
}

async fn await_deployment(
    context: &Context,
    name: &str,
    outcome: &mut RestoredDeployment,
    timeout: u64,
) -> Result<(), Failure> {
    volume_copies::await_transfers(context, name).await?;
    for row in volume_copies::read(context, name, true).await?.volumes {
        outcome
            .data_at
            .extend(restored_data_at(&row).map(|at| (row.volume, at)));
    }

    let mut waiting = WaitArgs::FOR_STEP;
    waiting.timeout = timeout;
    for_deployment(context, name, waiting).await
}

fn render_restore(restore: &ClusterRestore) -> String {
    let rows = restore.deployments.iter().map(|(name, outcome)| {
        let data = outcome
            .data_at
            .iter()
            .map(|(volume, at)| format!("{volume} ({} old)", age(*at)));
        row![
            name,
            Vec::from_iter(data).join(", "),
            outcome.failure.as_deref().unwrap_or("restored")
        ]
    });

    format!(
        "{}\nThe {} took {}, from the state of {} ({} old).\n",
        table(&["DEPLOYMENT", "DATA", "RESULT"], rows),
        if restore.is_drill { "drill" } else { "restore" },
        format_duration(Duration::from_secs(restore.seconds)),
        restore.saved_at,
        age(restore.saved_at),
    )
}

pub(super) async fn list(context: &Context, store: StoreAccessArgs) -> Result<(), Failure> {
    let request = access(context, store)?;
    let client = client(&context.global)?;
    let listing = with_retries(|| client.list_store(request.clone())).await?;

    context.printer.document(&listing, |listing| {
        render_epochs(listing) + "\n" + &render_volumes(listing)
    })
}

fn render_epochs(listing: &StoreListing) -> String {
    if listing.epochs.is_empty() {
        return "The store has no state of a cluster.\n".to_owned();
    }

    let rows = listing.epochs.iter().filter_map(|epoch| {
        let deployments = Vec::from_iter(epoch.deployments.iter().map(ToString::to_string));
        let note = if epoch.is_superseded {
            "superseded"
        } else {
            ""
        };
        Some(row![
            epoch.cluster,
            epoch.epoch,
            epoch.saved_at.first()?,
            epoch.saved_at.last()?,
            epoch.images.len(),
            deployments.join(", "),
            Vec::from_iter(epoch.nodes.iter().map(ToString::to_string)).join(", "),
            note
        ])
    });
    let missing: String = listing
        .epochs
        .iter()
        .flat_map(|epoch| &epoch.missing_images)
        .map(|(image, reason)| Notice::ImageNotStored {
            image: image.to_string(),
            reason: reason.to_string(),
        })
        .map(|notice| notice_line(&notice) + "\n")
        .collect();

    table(
        &[
            "CLUSTER",
            "EPOCH",
            "OLDEST",
            "NEWEST",
            "IMAGES",
            "DEPLOYMENTS",
            "NODES",
            "NOTES",
        ],
        rows,
    ) + &plain(&missing)
}

fn render_volumes(listing: &StoreListing) -> String {
    let rows = listing.backups.iter().flat_map(|(deployment, history)| {
        history
            .volumes
            .iter()
            .filter_map(move |(volume, snapshots)| {
                let key = volume.trim_start_matches(&format!("jaco_{deployment}_"));
                let backups = snapshots.iter().filter(|snapshot| !snapshot.is_replaced);
                let newest = backups.clone().max_by_key(|snapshot| snapshot.at)?;

                Some(row![
                    format!("{deployment}/{key}"),
                    backups.count(),
                    newest.at,
                    size(newest.bytes)
                ])
            })
    });

    table(&["VOLUME", "BACKUPS", "NEWEST", "SIZE"], rows)
}

fn access(
    context: &Context,
    args: StoreAccessArgs,
) -> Result<messages::VolumeStoreRequest, Failure> {
    let Some((destination, password_file)) = args.destination.zip(args.password_file) else {
        return Ok(messages::VolumeStoreRequest::default());
    };

    Ok(messages::VolumeStoreRequest {
        password: read_password(&password_file)?,
        store: Some(store_request(context, destination, args.bucket)?),
        ..Default::default()
    })
}
