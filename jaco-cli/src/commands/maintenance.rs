//! `jaco maintenance`: closes and opens the routes of a deployment.

use jaco_client::messages;
use jaco_core::status::verdict::ServingState;
use jaco_core::use_cases::receipt::MaintenanceSet;

use super::target::deployment_or_local;
use super::waiting::{for_deployment, read, require_all_nodes};
use crate::args::MaintenanceCommand;
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: MaintenanceCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    // Only open routes have services to wait for.
    let waiting = match &command {
        MaintenanceCommand::On { .. } => None,
        MaintenanceCommand::Off { waiting, .. } => Some(*waiting),
    };
    let request = match command {
        MaintenanceCommand::On {
            deployment,
            message,
            hold,
        } => messages::MaintenanceRequest {
            deployment: deployment_or_local(context, deployment).await?,
            on: true,
            message: message.unwrap_or_default(),
            hold_seconds: hold.unwrap_or_default(),
        },
        MaintenanceCommand::Off { deployment, .. } => messages::MaintenanceRequest {
            deployment: deployment_or_local(context, deployment).await?,
            ..messages::MaintenanceRequest::default()
        },
    };

    let set: MaintenanceSet = with_retries(|| client.maintenance(request.clone())).await?;
    if let Some(waiting) = waiting {
        let name = &request.deployment;
        for_deployment(context, name, waiting).await?;

        let verdicts = read(context, name).await?.verdicts;
        if verdicts
            .iter()
            .any(|verdict| verdict.serving == ServingState::Stopped)
        {
            let line =
                format!("the maintenance has ended, but {name} is stopped; see `jaco start`");
            if !waiting.is_declined() {
                return Err(Failure::NotConverged(line));
            }
            return context.printer.document(&set, |_| line + "\n");
        }
    }

    context.printer.document(&set, |set| {
        let name = &set.deployment;
        if set.maintenance {
            format!("{name} is under maintenance; end it with `jaco maintenance off {name}`\n")
        } else {
            format!("{name} is serving requests\n")
        }
    })?;

    if set.maintenance {
        require_all_nodes(&read(context, &request.deployment).await?)?;
    }
    Ok(())
}
