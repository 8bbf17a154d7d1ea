//! `jaco node drain --move-volumes`: moves the volumes off a node, and back if their deployment
//! does not work elsewhere.

use std::collections::BTreeSet;

use jaco_client::messages;
use jaco_core::error::ErrorCode;
use jaco_core::health::view::evacuation::{Evacuation, closed_port};
use jaco_core::id::DeploymentName;
use jaco_core::node::health::intervals::REPORT_INTERVAL;
use jaco_core::notice::Notice;
use jaco_core::shell::Suggestion;
use jaco_core::volumes::view::volume::VolumeList;
use jaco_core::volumes::view::volume_copies::CopyRow;

use crate::args::WaitArgs;
use crate::commands::{volume_copies, waiting};
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// The outcome of moving a node's volumes.
pub(super) struct MovedVolumes {
    /// The first failure, if there is one.
    pub(super) outcome: Result<(), Failure>,
    /// The volumes of the deployments that worked before their move, and no longer do.
    pub(super) stranded: Vec<CopyRow>,
    /// The state of the node after a failure, unless its drain is cancelled.
    pub(super) unfinished: String,
}

/// Moves all volumes of a node to other nodes. A volume that cannot move does not hold up the
/// others.
pub(super) async fn move_away(context: &Context, node: &str) -> Result<MovedVolumes, Failure> {
    let mut evacuation = Evacuation::new(node);
    let mut outcome = Ok(());
    report_unused(context, &evacuation).await?;

    loop {
        let rows = volume_copies::read(context, "", true).await?.volumes;
        let Some(row) = evacuation.next_volume(&rows) else {
            break;
        };

        let name = &row.deployment;
        if name.is_preview() {
            context.printer.note(&format!(
                "{name} stays on {node}; `jaco preview down {name}` removes it"
            ));
            continue;
        }

        let before = waiting::read(context, name.as_str()).await?;
        if let Err(failure) = move_group(context, row, None).await {
            let note = format!("{} stays on {node}", row.name());
            context.printer.note(&note);
            evacuation.record_failure(row);
            outcome = outcome.and(Err(as_unfinished(&row.name(), failure)));
            continue;
        }
        evacuation.record_move(row, &before);

        // Another of its volumes may have to move before the deployment can run.
        if let Err(failure) = await_deployment(context, name).await {
            context.printer.notice(&Notice::StepFailed {
                failure: failure.to_string(),
            });
        }
    }

    // A node reports a port that it cannot open with its next heartbeat.
    if evacuation.to_verify().next().is_some() {
        tokio::time::sleep(2 * REPORT_INTERVAL).await;
    }

    let mut stranded = Vec::new();
    for (name, rows) in evacuation.to_verify() {
        if let Err(failure) = require_well(context, name).await {
            if matches!(failure, Failure::NotConverged(_)) {
                stranded.extend_from_slice(rows);
            }
            outcome = outcome.and(Err(failure));
        }
    }

    let unmovable = evacuation.record_unmovable(&list_volumes(context).await?);
    if !unmovable.is_empty() {
        let reason = format!("{} cannot move", unmovable.join(", "));
        outcome = outcome.and(Err(Failure::NotConverged(reason)));
    }

    Ok(MovedVolumes {
        outcome,
        stranded,
        unfinished: evacuation.describe_unfinished(),
    })
}

/// Turns the refusal of one move into an unfinished drain. A refusal would mean that the command
/// has changed nothing.
fn as_unfinished(volume: &str, failure: Failure) -> Failure {
    match failure {
        Failure::Error(error) if error.code == ErrorCode::ValidationFailed => {
            Failure::NotConverged(format!("{volume} cannot move: {}", error.message))
        }
        other => other,
    }
}

async fn list_volumes(context: &Context) -> Result<VolumeList, Failure> {
    let client = client(&context.global)?;

    with_retries(|| client.volumes(messages::ReadRequest { consistent: true })).await
}

/// Prints the volumes that stay because no service mounts them.
async fn report_unused(context: &Context, evacuation: &Evacuation) -> Result<(), Failure> {
    let list = list_volumes(context).await?;
    let rows = volume_copies::read(context, "", true).await?.volumes;

    for row in evacuation.unused(&list, &rows) {
        let name = format!("{}/{}", row.deployment, row.volume);
        context.printer.note(&format!(
            "{name} stays on {}, because no service mounts it; {export} saves it",
            row.node,
            export = Suggestion::new("jaco backup export")
                .arg(&name)
                .literal("<file>")
        ));
    }
    Ok(())
}

/// Returns volumes to a node that no longer drains, and waits for their deployments.
pub(super) async fn move_back(context: &Context, node: &str, volumes: &[CopyRow]) {
    for row in volumes {
        if let Err(failure) = move_group(context, row, Some(node)).await {
            let retry = Suggestion::new("jaco volume move")
                .arg(row.name())
                .option("--to", node);
            context.printer.notice(&Notice::Problem {
                problem: failure.to_string(),
                advice: format!("to try again, run {retry}"),
            });
        }
    }

    for name in BTreeSet::from_iter(volumes.iter().map(|row| &row.deployment)) {
        match await_deployment(context, name).await {
            Ok(()) => context.printer.note(&format!("{name} runs again")),
            Err(failure) => context.printer.notice(&Notice::Problem {
                problem: failure.to_string(),
                advice: format!("see `jaco status {name}`"),
            }),
        }
    }
}

/// Moves a volume with its group to a node, or else to any suitable one.
async fn move_group(context: &Context, row: &CopyRow, to: Option<&str>) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = messages::VolumeRequest {
        deployment: row.deployment.to_string(),
        volume: row.volume.clone(),
        node: to.unwrap_or_default().to_owned(),
        ..Default::default()
    };

    let begun = with_retries(|| client.move_volume(request.clone())).await?;
    let ended = volume_copies::transferred(context, begun, false).await?;
    for volume in &ended.volumes {
        context.printer.note(&volume_copies::arrival(volume));
    }
    Ok(())
}

async fn await_deployment(context: &Context, name: &DeploymentName) -> Result<(), Failure> {
    waiting::for_deployment(context, name.as_str(), WaitArgs::FOR_STEP).await
}

/// Waits for a deployment, and checks that its published ports are open.
async fn require_well(context: &Context, name: &DeploymentName) -> Result<(), Failure> {
    await_deployment(context, name).await?;

    let report = waiting::read(context, name.as_str()).await?;
    closed_port(&report).map_or(Ok(()), |condition| {
        Err(Failure::NotConverged(condition.message.clone()))
    })
}

#[cfg(test)]
mod tests {
    use jaco_core::error::Error;

    use super::*;

    #[test]
    fn refused_move_exits_as_an_unfinished_drain() {
        let refusal = Error::invalid("node", "no other node fits");

        let failure = as_unfinished("shop/db", refusal.into());

        assert_eq!(failure.exit_code(), 4);
        assert_eq!(
            failure.to_string(),
            "shop/db cannot move: no other node fits"
        );
    }
}
