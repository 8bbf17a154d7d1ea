//! Reports the records that this version cannot read, with the command that replaces each.

use crate::cluster::ClusterState;
use crate::cluster::incident_kind::IncidentKind;
use crate::cluster::incidents::Topic;
use crate::codec::records::RecordKind;

/// Returns each problem with its topic and advice.
pub(super) fn problems(state: &ClusterState) -> Vec<(Topic, String, String)> {
    let mut problems = Vec::new();
    let topic = |subject: &str| IncidentKind::RecordUnreadable.topic(subject);

    for (name, deployment) in &state.deployments {
        if !deployment.deleting
            && let Err(error) = deployment.revision().check_records()
        {
            let problem = format!("changes to {name} are held: {error}");
            let advice = format!("apply {name} again, once all nodes run the same version");
            problems.push((topic(name.as_str()), problem, advice));
        }
    }

    for (kind, name, error) in state.unreadable_records() {
        let (owner, command) = match kind {
            RecordKind::Deletion | RecordKind::DeletedHistory => (name, "delete"),
            RecordKind::Drill | RecordKind::Epoch | RecordKind::Import => ("cluster", "restore"),
            RecordKind::DnsZone => (name.trim_start_matches('_'), "dns manage"),
            RecordKind::Generations => (name, "volume adopt"),
            RecordKind::Store => ("cluster", "backup store"),
            // The next report of a node replaces it.
            RecordKind::BindOwners
            | RecordKind::Domains
            | RecordKind::Floating
            | RecordKind::ImageGaps
            | RecordKind::OccupiedPorts
            | RecordKind::PerNodeLosses => continue,
            RecordKind::Exposure => ("cluster", "api expose"),
            RecordKind::History => ("cluster", "cluster keep-usage on"),
            RecordKind::HostData => (name, "volume forget"),
            RecordKind::Lineage => (name, "restart"),
            RecordKind::Login => ("cluster", "console --link"),
            RecordKind::Preview => (name, "preview down"),
            RecordKind::BuildOutputs | RecordKind::Commits => (name, "source sync"),
            RecordKind::DeploySubscribers => ("cluster", "notify add --deploys"),
            RecordKind::Source => (name, "source add"),
        };

        let subject = format!("{owner}/{}", kind.as_str());
        let advice = format!("run `jaco {command}`, which replaces it");
        problems.push((topic(&subject), format!("{owner}: {error}"), advice));
    }

    // All sessions share one topic.
    problems.dedup();
    problems
}
