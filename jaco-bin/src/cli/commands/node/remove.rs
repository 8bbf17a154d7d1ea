//! `node remove`, and what is to be done about a node that strangers may have.

use jaco_core::cluster::node::NodeStatus;
use jaco_core::view::keys::NodeExposure;

use super::drain;
use crate::cli::commands::rotate::NEW_STATE_KEY;
use crate::cli::exit::INTERRUPTED;
use crate::cli::printer::sorted;
use crate::cli::wiring::{client, messages, with_retries};
use crate::cli::{Context, Failure, go_output};

/// Empties the node first, unless it is to go at once.
pub(super) async fn run(
    context: &Context,
    hostname: String,
    force: bool,
    compromised: bool,
) -> Result<(), Failure> {
    // What strangers may have does not get the time to be emptied.
    let status = if force || compromised {
        None
    } else {
        drain::status(context, &hostname).await?
    };
    let was_ready = status == Some(NodeStatus::Ready);
    let work = async {
        if was_ready {
            drain::set(context, &hostname, true).await?;
        }
        if was_ready || status == Some(NodeStatus::Draining) {
            drain::wait(context, &hostname).await?;
        }
        let client = client(&context.global)?;
        let request = messages::RemoveNodeRequest {
            hostname: hostname.clone(),
            force,
            compromised,
        };
        with_retries(|| client.remove_node(request.clone())).await
    };
    let removed = tokio::select! {
        removed = work => removed,
        _ = tokio::signal::ctrl_c() => Err(Failure::Silent(INTERRUPTED)),
    };
    if removed.is_err() && was_ready {
        // Whatever went wrong, the node is to be as it was.
        let undrained = tokio::select! {
            undrained = drain::set(context, &hostname, false) => undrained.is_ok(),
            _ = tokio::signal::ctrl_c() => false,
        };
        context.printer.note(&if undrained {
            format!("{hostname} stays a member and takes replicas again.")
        } else {
            format!("To let {hostname} take replicas again: jaco node undrain {hostname}")
        });
    }
    let answer = removed?;
    context
        .printer
        .document(&sorted(&answer)?, |_| match &answer.exposed {
            None => go_output::either(
                format!("{hostname} removed\n"),
                format!("Removed node {hostname}\n"),
            ),
            Some(exposure) => format!("{hostname} removed\n{}", advice(exposure)),
        })
}

/// What that node could read and only a person can replace.
fn advice(exposure: &NodeExposure) -> String {
    let NodeExposure {
        secrets: exposed,
        cluster_files,
    } = exposure;
    let mut text = "\nJACO is replacing the CA, the state key and all certificate keys; `jaco \
                    cluster status` shows the progress.\n"
        .to_owned();
    text += &format!("{NEW_STATE_KEY}\n");
    let environments = exposed.environments.iter();
    let environments = environments.map(|(deployment, service)| format!("{deployment}/{service}"));
    let contents = exposed.contents.iter().map(ToString::to_string);
    for (what, names) in [
        ("environment of", environments.collect::<Vec<_>>()),
        ("secrets, configs and files of", contents.collect()),
    ] {
        if !names.is_empty() {
            text += &format!("The node had access to the {what} {}.\n", names.join(", "));
        }
    }
    for (kind, name) in cluster_files.iter().filter_map(|it| it.split_once('/')) {
        text += &format!("It had the {kind} {name}: replace it with `jaco {kind} set {name}`.\n");
    }
    for registry in &exposed.registries {
        text += &format!(
            "It had the password for {registry}: change it, then run `jaco registry login \
             {registry}`.\n"
        );
    }
    for receiver in &exposed.receivers {
        text += &format!(
            "It had the URL that notifies {receiver}: replace it there, then run `jaco notify \
             add`.\n"
        );
    }
    if let Some(store) = &exposed.backup_store {
        text += &format!(
            "It had the secret key for {store}: replace it there, then run `jaco backup schedule \
             {store}`.\n"
        );
    }
    text += "It saw the token of everybody who used it: revoke those (`jaco token list`), and \
             issue new ones.\n";
    if !exposed.environments.is_empty() || !exposed.contents.is_empty() {
        text += "Change every password in them, then apply them again.\n";
    }
    text
}
