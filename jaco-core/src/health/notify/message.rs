//! Formats notifications as JSON or text. See `docs/operations/notifications.md`.

use serde::Serialize;

use super::chats;
use super::deploys::FinishedDeploy;
use crate::cluster::incidents::{Incident, NotifiedState, ProblemKind, ReceiverKind, Topic};
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::text::without_controls;
use crate::time::{Timestamp, format_duration};

/// Maximum number of characters of the first incident in an email's subject.
const MAX_SUBJECT: usize = 100;

/// The body of a webhook request. Fields can be added but must never be renamed.
#[derive(Serialize)]
struct Message<'a> {
    cluster: &'a str,
    cluster_id: &'a str,
    sent_at: Timestamp,
    text: String,
    incidents: Vec<MessageRow<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    deploys: &'a [FinishedDeploy],
}

#[derive(Serialize)]
struct MessageRow<'a> {
    id: u64,
    state: NotifiedState,
    kind: ProblemKind,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'a NodeName>,
    #[serde(skip_serializing_if = "str::is_empty")]
    subject: String,
    problem: &'a str,
    advice: &'a str,
    began_at: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    over_at: Option<Timestamp>,
}

/// Returns the body of a test message, which checks that a receiver is reachable.
pub fn test(state: &ClusterState, kind: ReceiverKind, now: Timestamp) -> String {
    let text = "test message; notifications from this cluster will arrive here";
    body(state, kind, text, text, Vec::new(), &[], now)
}

pub(super) fn deploy_report(
    state: &ClusterState,
    kind: ReceiverKind,
    deploys: &[FinishedDeploy],
    now: Timestamp,
) -> String {
    let text = Vec::from_iter(deploys.iter().map(ToString::to_string)).join("\n");

    body(state, kind, &text, &text, Vec::new(), deploys, now)
}

/// Returns the body of a message that reports these incidents.
pub(super) fn incident_report(
    state: &ClusterState,
    kind: ReceiverKind,
    changes: &[(u64, &Incident, NotifiedState)],
    now: Timestamp,
) -> String {
    let lines: Vec<String> = changes
        .iter()
        .map(|(_, incident, _)| line(incident))
        .collect();
    let rows = changes.iter().map(|(number, incident, told)| {
        let Topic { kind, subject, .. } = incident.topic.clone();

        MessageRow {
            id: *number,
            state: *told,
            kind,
            node: incident.topic.node.as_ref(),
            subject,
            problem: &incident.problem,
            advice: &incident.advice,
            began_at: incident.began_at,
            over_at: incident.over_at,
        }
    });

    let first = changes.first().map(|(_, incident, _)| headline(incident));
    body(
        state,
        kind,
        &first.unwrap_or_default(),
        &lines.join("\n"),
        rows.collect(),
        &[],
        now,
    )
}

fn body(
    state: &ClusterState,
    kind: ReceiverKind,
    headline: &str,
    text: &str,
    incidents: Vec<MessageRow<'_>>,
    deploys: &[FinishedDeploy],
    now: Timestamp,
) -> String {
    let cluster = state.cluster.as_ref();
    let name = cluster.map_or("", |cluster| &cluster.name);
    let lines = without_controls(text);
    let more = lines.lines().count().saturating_sub(1);
    let text = match more {
        0 => format!("Cluster {name}: {lines}"),
        _ => format!("Cluster {name}:\n{lines}"),
    };
    match kind {
        ReceiverKind::Slack => chats::SLACK.body(&text),
        ReceiverKind::Discord => chats::DISCORD.body(&text),
        ReceiverKind::Telegram => chats::TELEGRAM.body(&text),
        ReceiverKind::Teams => chats::TEAMS.body(&text),
        ReceiverKind::Ntfy => chats::NTFY.body(&text),
        ReceiverKind::Email => {
            let first = without_controls(headline.lines().next().unwrap_or_default());
            let first: String = first.chars().take(MAX_SUBJECT).collect();
            let more = match more {
                0 => String::new(),
                _ => format!(" (and {more} more)"),
            };
            format!("Cluster {name}: {first}{more}\n\n{lines}\n")
        }
        ReceiverKind::Webhook => {
            let message = Message {
                cluster: name,
                cluster_id: cluster.map_or("", |cluster| cluster.id.as_str()),
                sent_at: now,
                text,
                incidents,
                deploys,
            };
            serde_json::to_string(&message).expect("strings and numbers always serialize")
        }
    }
}

pub(super) fn line(incident: &Incident) -> String {
    let headline = headline(incident);

    match incident.over_at {
        None => format!(
            "{headline}. What to do: {}",
            incident.advice.replace('\n', " ")
        ),
        Some(_) => headline,
    }
}

fn headline(incident: &Incident) -> String {
    let node = incident.topic.node.as_ref();
    let node = node.map(|node| format!("{node}: ")).unwrap_or_default();
    let problem = format!("{node}{}", incident.problem);
    match incident.over_at {
        None => format!("PROBLEM: {problem}"),
        Some(at) => {
            let lasted = format_duration(at.since(incident.began_at));
            format!("RESOLVED after {lasted}: {problem}")
        }
    }
}
