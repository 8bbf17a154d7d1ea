//! Moves stacks and their data between docker compose and the cluster.

pub(super) mod compose;
pub(super) mod import;
pub(super) mod inbound;
mod journal;
pub(super) mod local_engine;
pub(crate) mod outbound;
mod sender;

use jaco_client::Client;
use jaco_client::messages::ApplyRequest;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::error::Error;
use jaco_core::manifest::bundle::{Bundle, take_bytes};

use crate::Failure;
use crate::connection::with_retries;

/// Returns what an apply would do.
async fn dry_run(client: &Client, mut bundle: Bundle) -> Result<AppliedRevision, Failure> {
    take_bytes(&mut bundle.contents);
    let request = ApplyRequest {
        bundle: serde_json::to_vec(&bundle).map_err(Error::internal)?,
        dry_run: true,
        ..ApplyRequest::default()
    };

    with_retries(|| client.apply_for(&bundle, request.clone())).await
}
