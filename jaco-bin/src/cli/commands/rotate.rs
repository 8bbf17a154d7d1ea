//! `cluster rotate-ca`, `state rotate-key`: has a key replaced, and waits until it is.

use std::time::{Duration, Instant};

use jaco_core::view::cluster::ClusterStatus;
use jaco_core::view::keys::{RotatedKey, Rotation};
use serde_json::json;

use crate::cli::wiring::{client, messages, with_retries};
use crate::cli::{Context, Failure};

/// A member that is down holds up the end of a rotation for as long as it is.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(in crate::cli) async fn run(context: &Context, key: RotatedKey) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = messages::RotateKeysRequest {
        ca: key == RotatedKey::Ca,
        state_key: key == RotatedKey::StateKey,
    };
    with_retries(|| client.rotate_keys(request)).await?;
    let begun = Instant::now();
    let left = loop {
        let request = messages::ReadRequest { consistent: true };
        let status: ClusterStatus = with_retries(|| client.cluster_status(request)).await?;
        let left = status.rotations.into_iter().find(|it| it.key == key);
        if left.is_none() || begun.elapsed() > ROTATION_TIMEOUT {
            break left;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let document = json!({"key": key, "rotated": left.is_none(), "rotation": left});
    context.printer.document(&document, |_| match &left {
        None => format!("the {} was replaced\n", name(key)),
        Some(left) => line(left),
    })?;
    if key == RotatedKey::StateKey {
        context.printer.note(NEW_STATE_KEY);
    }
    Ok(())
}

/// What an operator has to do after the state key was replaced.
pub(super) const NEW_STATE_KEY: &str = "New backups open only with the new state key, older ones \
                                        with the old key: copy /etc/jaco/state.key to your safe \
                                        place again, and keep the old copy.";

/// What a rotation waits for.
pub(super) fn line(rotation: &Rotation) -> String {
    let names: Vec<&str> = rotation
        .waits_for
        .iter()
        .map(|node| node.as_str())
        .collect();
    let key = name(rotation.key);
    if names.is_empty() {
        format!("the {key} is being replaced\n")
    } else {
        format!(
            "the {key} is being replaced; waits for {}\n",
            names.join(", ")
        )
    }
}

fn name(key: RotatedKey) -> &'static str {
    match key {
        RotatedKey::Ca => "CA",
        RotatedKey::StateKey => "state key",
    }
}
