//! Commands that manage existing deployments: `delete`, `undelete`, `scale` and `restart`.

use jaco_client::{GetQuery, messages};
use jaco_core::error::Error;
use jaco_core::view::changes::AppliedRevision;
use jaco_core::view::deployment::DeploymentDetail;
use jaco_core::view::volume::VolumeList;

use super::apply::print_changes;
use super::confirm::{confirm, confirm_loss};
use super::preview::named;
use super::target::{CommandTarget, deployment_or_local};
use super::waiting::{conclude, for_deletion};
use crate::args::{DeleteArgs, Scaling, WaitArgs};
use crate::connection::{client, with_retries};
use crate::{Context, Failure, go_output};

pub(crate) async fn rm(context: &Context, args: DeleteArgs) -> Result<(), Failure> {
    let target = CommandTarget::resolve(context, Some(&args.deployment)).await?;

    if target.shadowed_service.is_some() || !target.service.is_empty() {
        let message = format!(
            "\"{}\" is a service; `jaco stop` removes its containers, and `jaco delete` removes a \
             deployment",
            args.deployment
        );
        return Err(Error::invalid("deployment", message).into());
    }
    delete(context, args).await
}

pub(crate) async fn delete(context: &Context, args: DeleteArgs) -> Result<(), Failure> {
    let DeleteArgs {
        deployment,
        yes,
        waiting,
    } = args;
    let consequence = format!(
        "This stops the deployment {deployment} and deletes its logs and unnamed volumes. Named \
         volumes and the variables of `jaco env` are kept, and `jaco undelete` brings it back for \
         a week."
    );
    confirm_loss(context, &consequence, yes)?;

    let client = client(&context.global)?;
    let request = messages::NameRequest {
        name: deployment.clone(),
        consistent: false,
    };
    let answer = with_retries(|| client.delete(request.clone())).await?;

    context.printer.document(&answer, |_| {
        go_output::either(
            format!("Deleting {deployment}\n"),
            format!("Deleted deployment: {deployment}\n"),
        )
    })?;
    for_deletion(context, &deployment, waiting).await
}

pub(crate) async fn undelete(
    context: &Context,
    deployment: Option<String>,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let deployment: &str = &deployment_or_local(context, deployment)?;
    let client = client(&context.global)?;
    let applied = with_retries(|| client.undelete(named(&deployment.into()))).await?;
    super::source::note_pause(context, &client, deployment).await;

    let line = revision(&applied);
    finish(context, applied, waiting.by_default(), line).await
}

pub(crate) async fn scale(
    context: &Context,
    target: Scaling,
    yes: bool,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let name = deployment_or_local(context, target.deployment.clone())?;
    let client = client(&context.global)?;
    let query = GetQuery::named(&name);
    // Ignore errors: the scale request below reports an invalid target.
    let deployment: Option<DeploymentDetail> =
        with_retries(|| client.get_deployment(query.clone()))
            .await
            .ok();
    let service = deployment
        .iter()
        .flat_map(|deployment| &deployment.services)
        .find(|row| row.service.as_str() == target.service);

    if let Some(service) = service
        && target.replicas as usize > service.wanted.max(1)
    {
        let declared = deployment
            .as_ref()
            .map(|detail| &detail.compose["services"]);
        let has_mounts = declared.is_some_and(|all| !all[&target.service]["volumes"].is_null());

        if service.data_per_replica {
            confirm_data_split(context, &name, &target.service, yes)?;
        } else if has_mounts {
            confirm_shared_data(context, &name, &target.service, yes).await?;
        }
    }

    let request = messages::ScaleRequest {
        deployment: name,
        service: target.service,
        replicas: target.replicas,
    };
    let applied: AppliedRevision = with_retries(|| client.scale(request.clone())).await?;

    if applied.changed {
        context.printer.note(
            "notice: the next `jaco deploy` returns to the number of replicas in \
             the files; to keep this one, set `replicas` in jaco.yaml",
        );
    }

    let line = revision(&applied);
    finish(context, applied, waiting, line).await
}

/// Warns that new replicas start without data, and asks for confirmation on a terminal.
fn confirm_data_split(
    context: &Context,
    deployment: &str,
    service: &str,
    yes: bool,
) -> Result<(), Failure> {
    context.printer.note(&format!(
        "notice: each replica of {deployment}/{service} has its own volume, and new replicas \
         start with an empty one; clients reach all replicas under the same name"
    ));
    confirm(context, "This splits the data between the replicas.", yes)
}

/// Names the volumes that new replicas will share, and asks for confirmation on a terminal.
async fn confirm_shared_data(
    context: &Context,
    deployment: &str,
    service: &str,
    yes: bool,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let read = || client.volumes(messages::ReadRequest { consistent: false });
    let list: VolumeList = with_retries(read).await?;

    let shared = list.named_volumes_of(deployment, service);
    if shared.is_empty() {
        return Ok(());
    }

    context.printer.note(&format!(
        "notice: the replicas of {deployment}/{service} share {}",
        shared.join(" and ")
    ));
    let consequence = "Several containers will use the same files, which damages a database.";
    confirm(context, consequence, yes)
}

pub(crate) async fn restart(
    context: &Context,
    target: Option<&str>,
    in_place: bool,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let target = CommandTarget::resolve(context, target).await?;
    if let Some(service) = &target.shadowed_service {
        let name = &target.deployment;
        context.printer.note(&format!(
            "notice: restarting the deployment {name}, not the service {service}"
        ));
    }

    let client = client(&context.global)?;
    let request = messages::RestartRequest {
        deployment: target.deployment,
        service: target.service,
    };
    let applied = if in_place {
        with_retries(|| client.restart_in_place(request.clone())).await?
    } else {
        let applied = with_retries(|| client.restart(request.clone())).await?;
        context
            .printer
            .note("New containers drop the files outside their mounts; --in-place keeps them.");
        applied
    };

    let line = revision(&applied);
    finish(context, applied, waiting, line).await
}

/// Prints what a revision changes, and waits for it if the flags ask for that.
pub(super) async fn finish(
    context: &Context,
    mut applied: AppliedRevision,
    waiting: WaitArgs,
    line: String,
) -> Result<(), Failure> {
    print_changes(context, &applied);

    conclude(context, &mut applied, waiting, line)
        .await
        .map(drop)
}

pub(super) fn revision(applied: &AppliedRevision) -> String {
    format!("Applied revision: {}\n", applied.revision)
}
