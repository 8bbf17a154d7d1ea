//! Runs the commands that only read, and keeps what they print.

use std::sync::Arc;

use jaco_core::cluster::ClusterState;
use jaco_core::deployments::rollouts::report as rollout;
use jaco_core::deployments::view::{history, sources};
use jaco_core::forecast::{self, Scenario};
use jaco_core::health::doctor;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::status::overview;
use jaco_core::status::verdict::{ChangeState, DeploymentCondition};
use serde::Serialize;

use super::session::shop;
use crate::sim::cluster::SimCluster;
use crate::sim::story::app::clients;
use crate::sim::story::app::files::{DOMAIN, PREVIEW_DOMAIN};
use crate::sim::story::app::state::StoryApp;
use crate::sim::story::script::words::{DEPLOYMENT, PREVIEW_NAME};
use crate::sim::story::transcript::{HistoryLine, Survey};
use crate::sim::world::clock::EPOCH;
use crate::sim::world::host::SimHost;

pub(super) async fn take(cluster: &SimCluster, app: &StoryApp) -> Survey {
    let view = newest_view(cluster).await;
    let app = app.lock();
    let mut volumes = cluster
        .hosts
        .iter()
        .flat_map(|host| host.machine.runtime.volumes.names());
    let hosts_off = cluster.hosts.iter().filter(|host| host.kernel().is_dead());

    let mut survey = Survey {
        site: clients::visit(cluster, &app, DOMAIN),
        preview: clients::visit(cluster, &app, PREVIEW_DOMAIN),
        inbox: app.inbox.clone(),
        has_preview_volume: volumes.any(|name| name.contains(PREVIEW_NAME)),
        hosts_off: hosts_off.map(|host| host.name.to_string()).collect(),
        ..Survey::default()
    };
    if let Some((state, consensus)) = view {
        survey.findings = findings(&state, &consensus);
        add_deployment(&mut survey, &state, &consensus);
    }
    survey
}

/// Runs `jaco plan --lose`, and returns true if it names a service that would stay down.
pub(super) async fn predicts_outage(cluster: &SimCluster, host: &SimHost) -> bool {
    let scenario = Scenario {
        change: None,
        loss: Some(host.name.clone()),
    };

    newest_view(cluster)
        .await
        .and_then(|(state, _)| forecast::predict(&state, &scenario, state.clock).ok())
        .is_some_and(|forecast| !forecast.waiting.is_empty() || !forecast.short.is_empty())
}

/// Asks the daemon that is furthest ahead. Unlike a consistent read, this needs no majority.
async fn newest_view(cluster: &SimCluster) -> Option<(Arc<ClusterState>, ConsensusStatus)> {
    let api = cluster
        .hosts
        .iter()
        .filter(|host| host.daemon().is_running())
        .filter_map(|host| host.state.lock().served.api.clone())
        .max_by_key(|api| api.consensus().applied)?;
    Some((api.state(false).await.ok()?, api.consensus()))
}

fn findings(state: &ClusterState, consensus: &ConsensusStatus) -> Vec<String> {
    doctor::diagnose(state, consensus, None)
        .findings
        .into_iter()
        .filter_map(|finding| match finding.node {
            Some(node) => Some(format!("{node}: {}", finding.problem)),
            None => finding
                .problem
                .contains(DEPLOYMENT)
                .then_some(finding.problem),
        })
        .collect()
}

fn add_deployment(survey: &mut Survey, state: &ClusterState, consensus: &ConsensusStatus) {
    let name = shop();

    if let Ok(report) = overview::report(state, consensus, Some(&name), None) {
        let verdict = &report.verdicts[0];
        survey.status = word(&report.status.deployments[0].status);
        survey.headline = word(&verdict.headline);
        survey.is_stale = report.stale;
        survey.status_details = verdict
            .conditions
            .iter()
            .map(DeploymentCondition::sentence)
            .collect();
        survey.awaits_promotion = verdict.change == ChangeState::AwaitsPromotion;
        survey.standby_hosts = report
            .status
            .volumes
            .iter()
            .filter_map(|row| Some(row.standby_node.as_ref()?.to_string()))
            .collect();
    }
    if let Ok(history) = history::history(state, &name) {
        let lines = history.revisions.into_iter().map(|row| HistoryLine {
            revision: row.revision,
            at: row.at.since(EPOCH),
            by: row.identity.to_string(),
            cause: row.cause.to_string(),
        });
        survey.history = lines.collect();
    }
    if let Ok(report) = rollout::report(state, &name) {
        survey.saved_data = report
            .saved_data
            .iter()
            .map(|saved| saved.at.since(EPOCH))
            .collect();
    }
    if let Some(row) = sources::list(state, Some(&name)).sources.first() {
        let is_rolling_out = row.state == sources::SourceState::Applied
            && row
                .change
                .is_some_and(|change| change != ChangeState::Complete);
        survey.source = if is_rolling_out {
            "rolling_out".to_owned()
        } else {
            word(&row.state)
        };
    }
}

/// Returns a state as `--output json` prints it.
fn word(state: &impl Serialize) -> String {
    serde_json::json!(state)
        .as_str()
        .unwrap_or_default()
        .to_owned()
}
