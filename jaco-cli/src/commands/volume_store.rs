//! `jaco backup store` and `jaco backup list`.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use jaco_client::{messages, platform};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::notice::Notice;
use jaco_core::volumes::store::TestResult;
use jaco_core::volumes::view::backup::cleartext_warning;

use super::volume_copies::size;
use crate::args::{BucketArgs, VolumeStoreArgs};
use crate::connection::{client, with_retries};
use crate::input::{read_secret, read_text};
use crate::printer::{row, table};
use crate::{Context, Failure, exit};

pub(super) async fn set(context: &Context, args: VolumeStoreArgs) -> Result<(), Failure> {
    let password = args.password_file.as_deref().map(read_password);
    let request = messages::VolumeStoreRequest {
        password: password.transpose()?.unwrap_or_default(),
        store: Some(store_request(context, args.destination, args.bucket)?),
        is_new: args.new,
        is_read_only: args.read_only,
        min_age_seconds: args.min_age,
    };

    // Without --new, an existing file may already have the password.
    if let Some(path) = &args.save_password
        && (args.new || !path.exists())
    {
        create_private(path)
            .and_then(|_| fs::remove_file(path))
            .map_err(|error| exit::file("write", path, &error))?;
    }

    let client = client(&context.global)?;
    let receipt = with_retries(|| client.set_volume_store(request.clone())).await?;
    if receipt.is_new != args.new || receipt.min_age_seconds != args.min_age {
        let message = "the store was set, but this node ignores --new and --min-age: upgrade it";
        return Err(Error::new(ErrorCode::ValidationFailed, message).into());
    }

    if let Some(path) = &args.save_password {
        save_password(path, &receipt.password).map_err(|error| {
            context.printer.note(
                "The store was set. Repeat the command with another file, and without --new.",
            );
            exit::file("write", path, &error)
        })?;
    }

    let place = &receipt.destination;
    let summary = if args.read_only {
        format!("Restores read from {place}. Nothing is backed up while the store is read-only.")
    } else {
        format!(
            "Volumes are backed up to {place}, with the cluster's state and images. Keep the \
             password on another machine: without it, the backups are lost with the cluster."
        )
    };
    context.printer.note(&summary);
    context.printer.notices(&receipt.notices);

    context.printer.document(&receipt, |_| {
        match args.save_password.or(args.password_file) {
            Some(path) => format!("The password is in {}\n", path.display()),
            None => format!("{}\n", receipt.password),
        }
    })
}

/// Returns the request for a destination. For a bucket, reads the secret key.
pub(super) fn store_request(
    context: &Context,
    destination: String,
    bucket: BucketArgs,
) -> Result<messages::StoreAddress, Failure> {
    if let Some(warning) = bucket.endpoint.as_deref().and_then(cleartext_warning) {
        context.printer.notice(&warning);
    }

    let secret_key = if destination.starts_with("s3://") {
        read_secret("Secret access key (not shown): ")?
    } else {
        String::new()
    };
    Ok(messages::StoreAddress {
        secret_key: secret_key.trim().to_owned(),
        access_key: bucket.access_key.unwrap_or_default(),
        region: bucket.region,
        virtual_host: bucket.virtual_host || bucket.endpoint.is_none(),
        endpoint: bucket.endpoint.unwrap_or_default(),
        destination,
    })
}

pub(super) fn read_password(path: &Path) -> Result<String, Failure> {
    let text = read_text(path)?;
    if text.trim().is_empty() {
        return Err(exit::file(
            "read",
            path,
            &io::Error::other("the file is empty"),
        ));
    }
    Ok(text.trim().to_owned())
}

/// Writes a password to a new file. Another password may be the only key to other backups, so an
/// existing file is never replaced.
fn save_password(path: &Path, password: &str) -> io::Result<()> {
    if path.is_file() && read_text(path).is_ok_and(|text| text.trim() == password) {
        return Ok(());
    }

    let mut file = create_private(path)?;
    writeln!(file, "{password}")?;
    file.sync_all()
}

fn create_private(path: &Path) -> io::Result<fs::File> {
    platform::private_file()
        .write(true)
        .create_new(true)
        .open(path)
}

pub(super) async fn snapshots(context: &Context, deployment: String) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let prefix = format!("jaco_{deployment}_");
    let request = messages::SnapshotRequest {
        deployment,
        ..Default::default()
    };
    let history = with_retries(|| client.snapshots(request.clone())).await?;
    if history.volumes.is_empty() {
        let name = &request.deployment;
        context.printer.note(&format!(
            "The store has no backups of a deployment \"{name}\"."
        ));
    }

    for (volume, snapshots) in &history.volumes {
        if snapshots
            .windows(2)
            .any(|pair| pair[0].origin != pair[1].origin)
        {
            context.printer.notice(&Notice::ForeignBackupsKept {
                deployment: request.deployment.to_string(),
                volume: volume.to_string(),
            });
        }
    }

    context.printer.document(&history, |history| {
        let rows = history.volumes.iter().flat_map(|(volume, snapshots)| {
            let volume = volume.strip_prefix(&prefix).unwrap_or(volume);

            snapshots.iter().map(move |snapshot| {
                let note = match history.tests.get(&snapshot.id) {
                    _ if snapshot.is_replaced => "saved by a restore",
                    Some(TestResult::Failed) => "failed its test",
                    _ if history.foreign.contains(&snapshot.id) => "from another cluster",
                    Some(TestResult::Passed) => "tested",
                    _ => "",
                };
                let id = format!("{:.8}", snapshot.id);
                row![volume, id, snapshot.at, size(snapshot.bytes), note]
            })
        });
        table(&["VOLUME", "SNAPSHOT", "TAKEN", "SIZE", "NOTES"], rows)
    })
}
