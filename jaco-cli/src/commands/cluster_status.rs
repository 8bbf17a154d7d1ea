//! `jaco cluster status`: shows the members and the leader.

use std::time::Duration;

use jaco_client::messages;
use jaco_core::health::view::cluster::{ClusterStatus, Suffrage};
use jaco_core::time::format_duration;

use super::rotate;
use crate::connection::{client, with_retries};
use crate::printer::{row, table, upper};
use crate::{Context, Failure, go_output};

pub(super) async fn run(context: &Context) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let status: ClusterStatus =
        with_retries(|| client.status_of_member(messages::ReadRequest { consistent })).await?;
    context.printer.document(&status, render)
}

pub(super) fn render(status: &ClusterStatus) -> String {
    if !status.initialized {
        return "not initialized: run `jaco cluster init` or `jaco node join`\n".to_owned();
    }

    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let leader = status.leader.as_ref().map_or("none", |node| node.as_str());
    let id = status.cluster_id.as_ref().map_or("", |id| id.as_str());
    let label = go_output::either("leader", "Leader:");
    let head = format!(
        "cluster {} ({id})\n{label} {leader}, term {}, index {}\n\n",
        text(&status.name),
        status.raft_term,
        status.raft_index
    );

    let rows = status.nodes.iter().map(|node| {
        let suffrage = match node.suffrage {
            Suffrage::Unknown => "?".to_owned(),
            known => upper(&known),
        };
        row![node.hostname, node.address, upper(&node.status), suffrage]
    });

    let rotations = status.rotations.iter().map(rotate::line);
    head + &table(&["NODE", "ADDRESS", "STATUS", "SUFFRAGE"], rows)
        + &backup(status)
        + &rotations.collect::<String>()
}

/// Formats the age of the last backup, or a warning. Empty if the cluster is too new to need one.
fn backup(status: &ClusterStatus) -> String {
    let age = status.last_backup_age_seconds.map(Duration::from_secs);
    match (&status.backup_warning, age) {
        (Some(warning), _) => format!("\nWarning: {warning}\n"),
        (None, Some(age)) => format!("\nlast backup {} ago\n", format_duration(age)),
        (None, None) => String::new(),
    }
}
