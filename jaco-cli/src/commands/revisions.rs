//! Commands that manage existing deployments: `delete`, `undelete`, `scale` and `restart`.

use jaco_client::project::{self, JACO};
use jaco_client::{GetQuery, messages};
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::deployment::DeploymentDetail;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::Builds;
use jaco_core::notice::Notice;

use super::apply::print_changes;
use super::confirm::{confirm, require_consent};
use super::preview::named;
use super::target::{CommandTarget, container, deployment_or_local};
use super::waiting::{conclude, for_deletion_on_all_nodes};
use crate::args::{DeleteArgs, Scaling, WaitArgs};
use crate::connection::{client, with_retries};
use crate::{Context, Failure, go_output};

pub(crate) async fn rm(context: &Context, args: DeleteArgs) -> Result<(), Failure> {
    let target = CommandTarget::resolve(context, Some(&args.deployment)).await?;

    if target.shadowed_service.is_some() || !target.service.is_empty() {
        let message = format!(
            "\"{}\" is a service; `jaco stop` stops it, and `jaco delete` removes a deployment",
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
    confirm(context, &consequence, yes)?;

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
    for_deletion_on_all_nodes(context, &deployment, waiting).await
}

pub(crate) async fn undelete(
    context: &Context,
    deployment: Option<String>,
    accept_loss: Vec<String>,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let deployment: &str = &deployment_or_local(context, deployment).await?;
    let client = client(&context.global)?;
    let request = messages::UndeleteRequest {
        name: deployment.to_owned(),
        accept_loss,
    };
    let applied = with_retries(|| client.undelete(request.clone())).await?;
    super::source::note_pause(context, &client, deployment).await;

    let line = revision(&applied);
    finish(context, applied, waiting, line).await
}

pub(crate) async fn scale(
    context: &Context,
    target: Scaling,
    yes: bool,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let name = deployment_or_local(context, target.deployment.clone()).await?;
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
        && service.data_per_replica
        && target.replicas as usize > service.wanted.max(1)
    {
        let consequence = format!(
            "Each replica of {name}/{} has its own volume, and new replicas start with an empty \
             one, so this splits the data.",
            target.service
        );
        require_consent(context, &consequence, yes)?;
    }

    let request = messages::ScaleRequest {
        deployment: name,
        service: target.service,
        replicas: target.replicas,
        others: Vec::new(),
    };
    let applied: AppliedRevision = with_retries(|| client.scale(request.clone())).await?;

    if applied.changed {
        context.printer.notice(&Notice::ScaleIsTemporary);
    }

    let line = revision(&applied);
    finish(context, applied, waiting, line).await
}

pub(crate) async fn restart(
    context: &Context,
    arguments: &[String],
    recreate: bool,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let mut targets = restart_targets(context, arguments).await?;
    let files = &folder_files(context, arguments, &targets);
    let last = targets.pop().expect("a restart has at least one target");

    // Each service gets a revision. The last one continues the rollouts of the others.
    for target in &targets {
        let applied = restart_target(context, target, recreate, files).await?;
        print_changes(context, &applied);
        context.printer.note(&format!(
            "Restarting {target} in revision {}",
            applied.revision
        ));
    }
    let applied = restart_target(context, &last, recreate, files).await?;

    let line = revision(&applied);
    finish(context, applied, waiting, line).await
}

/// Resolves the arguments of `restart` into one target, or into existing services of a deployment.
async fn restart_targets(
    context: &Context,
    arguments: &[String],
) -> Result<Vec<CommandTarget>, Failure> {
    if arguments.len() <= 1 {
        let target = CommandTarget::resolve(context, arguments.first().map(String::as_str)).await?;
        if let Some(service) = &target.shadowed_service {
            let name = &target.deployment;
            context.printer.notice(&Notice::ShadowedService {
                name: name.to_string(),
                service: service.to_string(),
            });
        }
        return Ok(vec![target]);
    }

    let mut names = Vec::new();
    for argument in arguments {
        names.push(container(context, argument).await?);
    }
    let targets = services_of_one_deployment(&names)?;

    let client = client(&context.global)?;
    let query = GetQuery::named(&targets[0].deployment);
    let deployment: DeploymentDetail =
        with_retries(|| client.get_deployment(query.clone())).await?;
    let declared: Vec<&str> = deployment
        .services
        .iter()
        .map(|row| row.service.as_str())
        .collect();

    require_declared(&targets, &declared)?;

    // Each service restarts in its own call, so a refusal must be found before the first one.
    let update = with_retries(|| client.rollout(named(&deployment.row.name))).await?;
    if let Some(refusal) = targets
        .iter()
        .find_map(|target| update.restart_refusals.get(target.service.as_str()))
    {
        return Err(refusal.clone().into());
    }
    Ok(targets)
}

/// Splits names of the form `<deployment>/<service>`, and drops those that are repeated.
fn services_of_one_deployment(names: &[String]) -> Result<Vec<CommandTarget>, Error> {
    let mut targets: Vec<CommandTarget> = Vec::new();

    for name in names {
        let target = CommandTarget::split(name);
        if target.service.is_empty() {
            let message = format!(
                "\"{name}\" is not a service; name one deployment, or several \
                 <deployment>/<service>"
            );
            return Err(Error::invalid("target", message));
        }
        if let Some(first) = targets.first()
            && first.deployment != target.deployment
        {
            let message = format!(
                "{first} and {target} belong to different deployments; restart them separately"
            );
            return Err(Error::invalid("target", message));
        }

        if targets.iter().all(|other| other.service != target.service) {
            targets.push(target);
        }
    }
    Ok(targets)
}

fn require_declared(targets: &[CommandTarget], declared: &[&str]) -> Result<(), Error> {
    let Some(unknown) = targets
        .iter()
        .find(|target| !declared.contains(&target.service.as_str()))
    else {
        return Ok(());
    };

    let message = format!(
        "deployment \"{}\" has no service \"{}\"",
        unknown.deployment, unknown.service
    );
    Err(Error::new(ErrorCode::ServiceNotFound, message).with("services", declared.join(", ")))
}

/// Returns the hashes of the files that the targets mount from the current folder, if the folder
/// has selected their deployment. Files that do not resolve must not prevent a restart.
fn folder_files(context: &Context, arguments: &[String], targets: &[CommandTarget]) -> Vec<String> {
    let names_deployment = |text: &String| text.contains('/') || *text == targets[0].deployment;
    if arguments.iter().any(names_deployment) {
        return Vec::new();
    }

    let environment = context.environment.as_deref();
    let Ok(mut manifests) = project::read_environment(JACO.as_ref(), &[], environment, false)
    else {
        return Vec::new();
    };
    manifests.inputs_mut().is_offline = true;
    let resolved = manifests.resolve(&[], false, Builds::Assumed);
    let Some((bundle, spec)) = resolved.bundle.zip(resolved.spec) else {
        return Vec::new();
    };

    targets
        .iter()
        .map(|target| Some(target.service.as_str()).filter(|name| !name.is_empty()))
        .flat_map(|service| bundle.mounted_files(&spec, service))
        .collect()
}

async fn restart_target(
    context: &Context,
    target: &CommandTarget,
    recreate: bool,
    expected_files: &[String],
) -> Result<AppliedRevision, Failure> {
    let client = client(&context.global)?;
    let request = messages::RestartRequest {
        deployment: target.deployment.clone(),
        service: target.service.clone(),
        recreate,
        expected_files: expected_files.to_vec(),
    };

    with_retries(|| client.restart(request.clone())).await
}

/// Prints what a revision changes, and waits for it.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Vec<CommandTarget>, Error> {
        let names: Vec<String> = line.split(' ').map(str::to_owned).collect();
        services_of_one_deployment(&names)
    }

    #[test]
    fn restart_takes_several_services_of_one_deployment() {
        let targets = parse("shop/web shop/db shop/web").unwrap();
        let names: Vec<String> = targets.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["shop/web", "shop/db"]);

        for line in ["shop/web blog/web", "shop/web shop", "typo shop/web"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn restart_refuses_all_services_if_one_is_unknown() {
        let targets = parse("shop/web shop/db").unwrap();
        require_declared(&targets, &["db", "web", "worker"]).unwrap();

        let error = require_declared(&targets, &["web"]).unwrap_err();
        assert_eq!(error.code, ErrorCode::ServiceNotFound);
    }
}
