//! `jaco lock` and `jaco unlock`: reserve the releases of a deployment.

use jaco_client::messages;

use super::target::deployment_or_local;
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

pub(crate) async fn lock(
    context: &Context,
    deployment: Option<String>,
    message: String,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = messages::LockRequest {
        deployment: deployment_or_local(context, deployment).await?,
        message,
    };

    let set = with_retries(|| client.lock(request.clone())).await?;
    let name = &set.deployment;
    context.printer.document(&set, |_| {
        format!("{name} is locked; end that with `jaco unlock {name}`\n")
    })
}

pub(crate) async fn unlock(
    context: &Context,
    deployment: Option<String>,
    force: bool,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = messages::UnlockRequest {
        deployment: deployment_or_local(context, deployment).await?,
        force,
    };

    let set = with_retries(|| client.unlock(request.clone())).await?;
    context
        .printer
        .document(&set, |set| format!("{} is not locked\n", set.deployment))
}
