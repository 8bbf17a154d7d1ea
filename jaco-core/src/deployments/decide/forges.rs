//! Links git sources to their forges, and records pushes and commit statuses.

use crate::access::decide::events;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::commit_log::CommitLog;
use crate::cluster::files::FileVersion;
use crate::cluster::forge::{ForgeEvent, ForgeLink};
use crate::cluster::sources::SourceRecord;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Identity};

pub(crate) fn apply(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    event: ForgeEvent,
) -> Applied {
    let mut record = SourceRecord::find(state, name)?;

    match (event, &mut record.forge) {
        (ForgeEvent::Connected(settings, hash, size), forge) => {
            let payload: &[(&str, &dyn std::fmt::Display)] =
                &[("deployment", name), ("value", &settings.repository)];
            events::record(state, by, EventType::SourceConnect, payload);

            *forge = Some(ForgeLink {
                settings,
                secrets: FileVersion {
                    version: state.index,
                    hash,
                    size,
                    at: state.clock,
                    by: by.clone(),
                },
                pushed: 0,
                reported: [].into(),
                failure: None,
            });
        }
        (ForgeEvent::Disconnected, forge @ Some(_)) => {
            events::record(
                state,
                by,
                EventType::SourceDisconnect,
                &[("deployment", name)],
            );
            *forge = None;
        }
        (ForgeEvent::Pushed, Some(forge)) => forge.pushed = state.index,
        (ForgeEvent::Reported(commit, outcome), Some(forge)) => {
            forge.failure = outcome.as_ref().err().cloned();
            forge
                .reported
                .extend(outcome.map(|status| (commit, status)));

            let log = CommitLog::of(state, name);
            forge.reported.retain(|id, _| log.find(id).is_some());
        }
        (_, None) => {}
    }

    state.sources.insert(name.clone(), record);
    Ok(Outcome::Done)
}
