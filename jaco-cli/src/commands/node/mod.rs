//! `jaco node`: adds, lists, drains, labels and removes nodes.

mod drain;
mod evacuate;
mod remove;

use std::time::{Duration, Instant};

use jaco_client::files::read_ca;
use jaco_client::messages;
use jaco_core::health::view::cluster::{ClusterStatus, NodeList, NodeRow, Usage};
use serde_json::json;

use super::confirm::confirm;
use crate::args::{LabelChange, NodeCommand};
use crate::connection::{client, with_retries};
use crate::printer::{row, table, upper};
use crate::{Context, Failure, go_output, systemd};

/// Maximum time to wait for a new member to see itself in the cluster state.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn run(context: &Context, command: NodeCommand) -> Result<(), Failure> {
    match command {
        NodeCommand::IssueJoinToken {
            node_name,
            sans,
            ttl,
            show_ca,
        } => {
            let request = messages::IssueJoinTokenRequest {
                node_name: node_name.unwrap_or_default(),
                sans,
                ttl_seconds: ttl,
            };
            issue(context, request, show_ca).await
        }
        NodeCommand::Join {
            peer,
            token,
            no_systemd_enable,
        } => {
            join(context, peer, token).await?;
            systemd::enable(context, no_systemd_enable);
            Ok(())
        }
        NodeCommand::List => list(context).await,
        NodeCommand::Drain {
            hostname,
            no_wait,
            move_volumes,
        } => drain::run(context, hostname, !no_wait, move_volumes).await,
        NodeCommand::Undrain { hostname } => {
            let answer = drain::set(context, &hostname, false).await?;
            let words = |_: &_| format!("{hostname} is schedulable again\n");
            context.printer.document(&answer, words)
        }
        NodeCommand::Label { hostname, labels } => label(context, hostname, labels).await,
        NodeCommand::Remove {
            hostname,
            force,
            compromised,
            yes,
        } => {
            // After a drain, no replica with data is left on the node.
            if force || compromised {
                let consequence = format!(
                    "This removes {hostname} without a drain. The cluster loses the data of its \
                     volumes."
                );
                confirm(context, &consequence, yes)?;
            }
            remove::run(context, hostname, force, compromised).await
        }
    }
}

async fn issue(
    context: &Context,
    request: messages::IssueJoinTokenRequest,
    show_ca: bool,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let answer = with_retries(|| client.issue_join_token(request.clone())).await?;
    let ca = if show_ca {
        let read = messages::ReadRequest { consistent: false };
        let status: ClusterStatus = with_retries(|| client.status_of_member(read)).await?;
        status.ca_cert.unwrap_or_default()
    } else {
        String::new()
    };

    let line = format!(
        "jaco node join --peer {} --token {}",
        answer.peer, answer.token
    );
    let mut document = json!({
        "command": line, "peer": answer.peer, "token": answer.token,
        "expires_at": answer.expires_at,
    });
    if show_ca {
        document["ca_cert"] = ca.clone().into();
    }

    context.printer.document(&document, |_| {
        go_output::either(
            format!("{line}\n{ca}"),
            format!(
                "sudo jaco node join --peer={} --token={}\n{ca}",
                answer.peer, answer.token
            ),
        )
    })?;
    context.printer.note(&format!(
        "Run this command on the new host. It works once and expires at {}.",
        answer.expires_at
    ));
    Ok(())
}

async fn join(context: &Context, peer: String, token: String) -> Result<(), Failure> {
    // Here `--token` is the join token, which other calls would reject.
    let mut global = context.global.clone();
    global.token = None;
    let client = client(&global)?;
    let ca_cert = match &context.global.ca_cert {
        Some(path) => read_ca(path)?,
        None => String::new(),
    };

    let request = &messages::JoinRequest {
        peer,
        token,
        ca_cert,
    };
    let answer = client
        .retry(|client| async move { client.join(request.clone()).await })
        .await?;

    let hostname = answer.hostname.to_string();
    let begin = Instant::now();
    loop {
        let request = messages::ReadRequest { consistent: false };
        let status: Result<ClusterStatus, _> = client.cluster_status(request).await;
        let known = |status: &ClusterStatus| {
            status
                .nodes
                .iter()
                .any(|node| node.hostname.as_str() == hostname)
        };

        if status.as_ref().is_ok_and(known) {
            break;
        }
        if begin.elapsed() > JOIN_TIMEOUT {
            context
                .printer
                .note("joined; this node is still catching up with the cluster");
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    context.printer.document(&answer, |_| {
        go_output::either(
            format!("{hostname} joined\n"),
            "Joined cluster.\n".to_owned(),
        )
    })
}

async fn list(context: &Context) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let list: NodeList =
        with_retries(|| client.nodes(messages::ReadRequest { consistent })).await?;

    context.printer.document(&list, |list| {
        let rows = list.nodes.iter().map(|node| {
            let labels = node
                .labels
                .iter()
                .map(|(key, value)| format!("{key}={value}"));
            row![
                node.hostname,
                node.address,
                upper(&node.status),
                upper(&node.mesh),
                upper(&node.isolation),
                node.version.as_deref().unwrap_or("-"),
                node.engine,
                cores(node.cpu),
                gibibytes(node.memory),
                load(node),
                labels.collect::<Vec<_>>().join(",")
            ]
        });
        table(
            &[
                "NODE",
                "ADDRESS",
                "STATUS",
                "MESH",
                "ISOLATION",
                "VERSION",
                "ENGINE",
                "CPU",
                "MEMORY",
                "LOAD",
                "LABELS",
            ],
            rows,
        )
    })
}

/// Formats the higher of the node's CPU and memory usage as a percentage.
fn load(node: &NodeRow) -> String {
    let share = |usage: Usage| (usage.used? * 100).checked_div(usage.capacity);
    let share = share(node.cpu).max(share(node.memory));
    share.map_or_else(|| "-".to_owned(), |share| format!("{share}%"))
}

#[allow(clippy::cast_precision_loss)] // rounded to one decimal
fn cores(usage: Usage) -> String {
    format!(
        "{:.1}/{:.1}",
        usage.reserved as f64 / 1e3,
        usage.capacity as f64 / 1e3
    )
}

#[allow(clippy::cast_precision_loss)] // rounded to one decimal
fn gibibytes(usage: Usage) -> String {
    let gibi = |bytes: u64| bytes as f64 / f64::from(1 << 30);
    format!(
        "{:.1}/{:.1} GiB",
        gibi(usage.reserved),
        gibi(usage.capacity)
    )
}

async fn label(
    context: &Context,
    hostname: String,
    labels: Vec<LabelChange>,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let mut request = messages::LabelNodeRequest {
        hostname: hostname.clone(),
        ..Default::default()
    };
    for LabelChange { key, value } in labels {
        match value {
            Some(value) => drop(request.set.insert(key, value)),
            None => request.remove.push(key),
        }
    }

    let answer = with_retries(|| client.label_node(request.clone())).await?;
    context.printer.document(&answer, |answer| {
        let labels = answer.labels.iter();
        let words = labels.map(|(key, value)| format!("{key}={value}"));
        format!("{hostname}: {}\n", words.collect::<Vec<_>>().join(","))
    })
}
