//! `jaco node remove`, including advice for a compromised node.

use jaco_client::messages;
use jaco_core::cluster::node::NodeStatus;
use jaco_core::error::ErrorCode;
use jaco_core::members::view::keys::NodeExposure;

use super::drain;
use crate::commands::rotate::NEW_STATE_KEY;
use crate::commands::waiting;
use crate::connection::{client, with_retries};
use crate::exit::INTERRUPTED;
use crate::printer::sorted;
use crate::{Context, Failure, go_output};

/// Removes a node, draining it first unless `force` or `compromised` is set.
pub(super) async fn run(
    context: &Context,
    hostname: String,
    force: bool,
    compromised: bool,
) -> Result<(), Failure> {
    let report = waiting::read_report(context, "", false).await;
    let was_unreachable = report.is_ok_and(|report| {
        report
            .unreachable_nodes
            .iter()
            .any(|node| node.as_str() == hostname)
    });

    // A compromised node is removed immediately, without a drain.
    let status = if force || compromised {
        None
    } else {
        drain::status(context, &hostname).await?
    };
    let was_ready = status == Some(NodeStatus::Ready);

    let work = async {
        if was_ready || status == Some(NodeStatus::Draining) {
            let before = waiting::read(context, "").await?;
            if was_ready {
                drain::set(context, &hostname, true).await?;
            }
            drain::wait(context, &hostname, &before).await?;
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

    let is_denied =
        matches!(&removed, Err(Failure::Error(error)) if error.code == ErrorCode::PermissionDenied);
    if removed.is_err() && was_ready && !is_denied {
        // Undo the drain after any failure.
        let undrained = tokio::select! {
            undrained = drain::set(context, &hostname, false) => undrained.is_ok(),
            _ = tokio::signal::ctrl_c() => false,
        };
        context.printer.note(&if undrained {
            format!("{hostname} is still a member and is schedulable again.")
        } else {
            format!("To make {hostname} schedulable again, run `jaco node undrain {hostname}`.")
        });
    }

    let answer = removed?;
    if was_unreachable && !compromised {
        context.printer.note(&format!(
            "{hostname} could not delete its keys, so JACO is replacing the CA and the state key. \
             Export each context again once `jaco cluster status` shows the end. {NEW_STATE_KEY}"
        ));
    }

    let volume_store = if compromised {
        volume_store(context).await
    } else {
        None
    };

    context
        .printer
        .document(&sorted(&answer)?, |_| match &answer.exposed {
            None => go_output::either(
                format!("{hostname} removed\n"),
                format!("Removed node {hostname}\n"),
            ),
            Some(exposure) => format!("{hostname} removed\n{}", advice(exposure, volume_store)),
        })
}

/// Returns the store for backups of volumes. If the cluster does not answer, assumes there is one.
async fn volume_store(context: &Context) -> Option<String> {
    let read = async {
        let client = client(&context.global)?;
        with_retries(|| client.volume_status(messages::StatusRequest::default())).await
    };
    read.await
        .map_or(Some("the store".to_owned()), |status| status.store)
}

/// Lists the secrets that the node could read and that the operator must replace manually.
fn advice(exposure: &NodeExposure, volume_store: Option<String>) -> String {
    let NodeExposure {
        secrets: exposed,
        cluster_files,
        imported_certificates,
    } = exposure;

    let mut text = "\nJACO is replacing the CA, the state key and all certificate keys; `jaco \
                    cluster status` shows the progress.\n"
        .to_owned();
    text += &format!("{NEW_STATE_KEY}\n");

    let environments = exposed
        .environments
        .iter()
        .map(|(deployment, service)| format!("{deployment}/{service}"));
    let contents = exposed.contents.iter().map(ToString::to_string);
    for (what, names) in [
        ("environment of", environments.collect::<Vec<_>>()),
        ("secrets, configs and files of", contents.collect()),
    ] {
        if !names.is_empty() {
            text += &format!("The node had access to the {what} {}.\n", names.join(", "));
        }
    }

    for (kind, name) in cluster_files.iter().filter_map(|file| file.split_once('/')) {
        text += &match kind {
            "source" => format!(
                "It had access to the git credentials of {name}: revoke them, then run `jaco \
                 source add` with new ones.\n"
            ),
            "variables" => format!(
                "It had access to the variables of {name}: replace them with `jaco env set \
                 {name}`.\n"
            ),
            _ => format!(
                "It had access to the {kind} {name}: replace it with `jaco {kind} set {name}`.\n"
            ),
        };
    }
    for name in imported_certificates {
        text += &format!(
            "It had access to the imported key for {name}, which JACO cannot replace: revoke the \
             certificate, then run `jaco cert import` with a new key.\n"
        );
    }
    for registry in &exposed.registries {
        text += &format!(
            "It had access to the password for {registry}: change it, then run `jaco registry \
             login {registry}`.\n"
        );
    }
    for receiver in &exposed.receivers {
        text += &format!(
            "It had access to the URL of receiver {receiver}: create a new URL, then run `jaco \
             notify add`.\n"
        );
    }
    if let Some(store) = volume_store {
        text += &format!(
            "It could read the backups of volumes in {store}, and the secrets in them: revoke its \
             access, then run `jaco backup store <empty destination> --new`.\n"
        );
    }

    text += "Replace the credentials of `acme_dns`, if its jacod.yaml had any.\n";
    text += "It received the token of every client that connected to it: revoke those tokens (see \
        `jaco token list`) and issue new ones.\n";
    if !exposed.environments.is_empty() || !exposed.contents.is_empty() {
        text += "Change every password in those deployments, then deploy them again.\n";
    }
    text
}

#[cfg(test)]
mod tests {
    use jaco_core::cluster::ClusterState;

    use super::*;

    #[test]
    fn advice_names_the_command_for_each_kind_of_file() {
        for (kind, command) in [
            ("variables", "`jaco env set shop`"),
            ("secret", "`jaco secret set shop`"),
            ("config", "`jaco config set shop`"),
            ("source", "`jaco source add`"),
        ] {
            let mut exposure = NodeExposure::of(&ClusterState::default());
            exposure.cluster_files.push(format!("{kind}/shop"));

            let text = advice(&exposure, None);
            assert!(text.contains(command), "{text}");
        }
    }
}
