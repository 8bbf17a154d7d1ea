//! `jaco cluster rotate-ca` and `jaco cluster rotate-key`: start a key rotation and wait for it to
//! finish.

use std::time::{Duration, Instant};

use jaco_client::messages;
use jaco_core::health::view::cluster::ClusterStatus;
use jaco_core::members::view::keys::{RotatedKey, Rotation};
use serde_json::json;

use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// Maximum time to wait for a rotation, which cannot finish while a member is down.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn run(context: &Context, key: RotatedKey) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = messages::RotateKeysRequest {
        ca: key == RotatedKey::Ca,
        state_key: key == RotatedKey::StateKey,
    };
    with_retries(|| client.rotate_keys(request)).await?;

    let started = Instant::now();
    let left = loop {
        let request = messages::ReadRequest { consistent: true };
        let status: ClusterStatus = with_retries(|| client.status_of_member(request)).await?;
        let left = status
            .rotations
            .into_iter()
            .find(|rotation| rotation.key == key);
        if left.is_none() || started.elapsed() > ROTATION_TIMEOUT {
            break left;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };

    let document = json!({"key": key, "rotated": left.is_none(), "rotation": left});
    context.printer.document(&document, |_| match &left {
        None => format!("rotated the {}\n", name(key)),
        Some(left) => line(left),
    })?;
    if key == RotatedKey::StateKey {
        context.printer.note(NEW_STATE_KEY);
    }
    Ok(())
}

/// Instructions for the operator after a state key rotation.
pub(super) const NEW_STATE_KEY: &str = "New backups require the new state key: save a new copy of \
    /etc/jaco/state.key in a safe place. That file also opens the older backups.";

/// Formats a rotation in progress and the nodes that it is waiting for.
pub(super) fn line(rotation: &Rotation) -> String {
    let names: Vec<&str> = rotation
        .waits_for
        .iter()
        .map(|node| node.as_str())
        .collect();

    let key = name(rotation.key);
    if names.is_empty() {
        format!("rotating the {key}\n")
    } else {
        format!("rotating the {key}; waiting for {}\n", names.join(", "))
    }
}

fn name(key: RotatedKey) -> &'static str {
    match key {
        RotatedKey::Ca => "CA",
        RotatedKey::StateKey => "state key",
    }
}
