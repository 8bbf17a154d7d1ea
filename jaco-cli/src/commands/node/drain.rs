//! `jaco node drain` and `undrain`: start or cancel a drain, and wait for it to finish.

use std::time::Duration;

use jaco_client::messages;
use jaco_core::cluster::node::NodeStatus;
use jaco_core::health::view::cluster::{NodeList, NodeRow};
use jaco_core::health::view::evacuation::{describe_staying, displaced};
use jaco_core::notice::Notice;
use jaco_core::scheduler::drain::DRAIN_TIMEOUT;
use jaco_core::status::overview::StatusReport;
use jaco_core::use_cases::receipt::NodeDraining;

use super::evacuate;
use crate::args::WaitArgs;
use crate::commands::{dns, waiting};
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// Interval between polls of a draining node.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

pub(super) async fn run(
    context: &Context,
    hostname: String,
    waits: bool,
    moves_volumes: bool,
) -> Result<(), Failure> {
    let before = waiting::read(context, "").await?;
    let answer = set(context, &hostname, true).await?;
    if moves_volumes {
        move_volumes(context, &hostname).await?;
    }
    if waits {
        wait(context, &hostname, &before).await?;
        require_empty(context, &hostname).await?;
    }

    let message = if waits {
        format!("{hostname} is drained\n")
    } else {
        format!("{hostname} is draining\n")
    };
    context.printer.document(&answer, |_| message)
}

/// Moves a node's volumes. If that takes a deployment down, cancels the drain and moves it back.
async fn move_volumes(context: &Context, hostname: &str) -> Result<(), Failure> {
    let moved = evacuate::move_away(context, hostname).await?;

    if !moved.stranded.is_empty() {
        context.printer.note(&format!(
            "A deployment does not work elsewhere, so the drain of {hostname} is cancelled."
        ));
        set(context, hostname, false).await?;
        evacuate::move_back(context, hostname, &moved.stranded).await;
        return moved.outcome;
    }

    let unfinished = moved.unfinished;
    moved.outcome.map_err(|failure| match failure {
        Failure::NotConverged(reason) => Failure::NotConverged(format!("{reason}; {unfinished}")),
        other => {
            context.printer.notice(&Notice::StepFailed {
                failure: unfinished.to_string(),
            });
            other
        }
    })
}

/// Starts or cancels the drain of a node.
pub(super) async fn set(
    context: &Context,
    hostname: &str,
    drain: bool,
) -> Result<NodeDraining, Failure> {
    let client = client(&context.global)?;
    let request = messages::DrainNodeRequest {
        hostname: hostname.to_owned(),
        drain,
    };
    with_retries(|| client.drain_node(request.clone())).await
}

/// Returns the node's row in the node list, or `None` if it is not a member.
async fn find_node(context: &Context, hostname: &str) -> Result<Option<NodeRow>, Failure> {
    let client = client(&context.global)?;
    let request = messages::ReadRequest { consistent: true };
    let list: NodeList = with_retries(|| client.nodes(request)).await?;
    let mut nodes = list.nodes.into_iter();
    Ok(nodes.find(|row| row.hostname.as_str() == hostname))
}

/// Returns the node's status, or `None` if it is not a member.
pub(super) async fn status(
    context: &Context,
    hostname: &str,
) -> Result<Option<NodeStatus>, Failure> {
    Ok(find_node(context, hostname).await?.map(|row| row.status))
}

/// Fails while a service needs the node, so that success means that the host can be switched off.
async fn require_empty(context: &Context, hostname: &str) -> Result<(), Failure> {
    let node = find_node(context, hostname).await?;
    let report = waiting::read(context, "").await?;

    match node.and_then(|row| describe_staying(&row, &report)) {
        Some(reason) => Err(Failure::NotConverged(reason)),
        None => Ok(()),
    }
}

/// Waits until the movable replicas run elsewhere, and managed DNS records omit the node. `before`
/// is the status of the cluster from before the drain.
pub(super) async fn wait(
    context: &Context,
    hostname: &str,
    before: &StatusReport,
) -> Result<(), Failure> {
    wait_until_empty(context, hostname).await?;

    let after = waiting::read(context, "").await?;
    let mut args = WaitArgs::FOR_STEP;
    args.timeout = DRAIN_TIMEOUT.as_secs();

    for name in displaced(hostname, before, &after) {
        let outcome = waiting::for_deployment(context, name.as_str(), args).await;

        outcome.map_err(|failure| match failure {
            Failure::NotConverged(reason) => Failure::NotConverged(format!(
                "{name} does not work without {hostname}: {reason}; `jaco node undrain \
                 {hostname}` ends the drain"
            )),
            other => other,
        })?;
    }

    dns::wait_for_withdrawal(context, hostname).await
}

/// Waits until all movable replicas and floating addresses have left the node.
async fn wait_until_empty(context: &Context, hostname: &str) -> Result<(), Failure> {
    let mut shown = None;
    loop {
        let Some(row) = find_node(context, hostname).await? else {
            return Ok(());
        };
        let node = &row;
        let Some(drain) = &node.drain else {
            let reason = format!("the drain of {hostname} was cancelled");
            return Err(Failure::NotConverged(reason));
        };

        if drain.remaining.is_empty() && !row.handing_over {
            for address in &row.floating_addresses {
                let note = format!("{address} stays on {hostname}: no other node can serve it");
                context.printer.note(&note);
            }
            return Ok(());
        }
        if let Some(error) = node.drain_failure() {
            return Err(error.into());
        }

        if !drain.remaining.is_empty() && shown != Some(drain.remaining.len()) {
            shown = Some(drain.remaining.len());
            let note = format!("replicas left on {hostname}: {}", drain.remaining.len());
            context.printer.note(&note);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
