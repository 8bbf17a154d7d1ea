use std::sync::Arc;

use serde_json::Value;

use crate::v3::cluster::command::Command;
use crate::v3::cluster::deployment::Revision;
use crate::v3::cluster::format::FORMAT_2;
use crate::v3::cluster::operation::Operation;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::volume_copies::{CopyEvent, CopyStep};
use crate::v3::manifest::spec::{RestartPolicy, ServiceKind};

const FORMAT_1_ATTEMPTS: u32 = 3;

pub(super) fn migrate_before(state: &mut ClusterState, operation: &Operation<'_>) {
    if state.has_format_2() || !depends_on_format(operation) || !state.supports_format_2() {
        return;
    }
    enter_format_2(state);
}

pub(crate) fn enter_format_2(state: &mut ClusterState) {
    state.format = FORMAT_2;
    for (name, mut deployment) in state.deployments.clone() {
        let revisions = &mut Arc::make_mut(&mut deployment).revisions;
        for (number, mut revision) in revisions.clone() {
            drop_default_attempts(Arc::make_mut(&mut revision));
            revisions.insert(number, revision);
        }
        state.deployments.insert(name, deployment);
    }
}

fn depends_on_format(operation: &Operation<'_>) -> bool {
    let Operation::Basic(command) = operation else {
        return true;
    };
    if let Command::VolumeCopies(CopyStep::Report { event, .. }) = command {
        // Routine copies continue during an upgrade, and must not end the time in which it can be
        // undone.
        return matches!(event, CopyEvent::Fenced { .. });
    }

    matches!(
        command,
        Command::Apply { .. }
            | Command::Rollback { .. }
            | Command::Scale { .. }
            | Command::Restart { .. }
            | Command::Schedule { .. }
            | Command::NodeRemove { .. }
            | Command::ImagePush { .. }
            | Command::VolumeCopies(_)
    )
}

fn drop_default_attempts(revision: &mut Revision) {
    let compose: Value = serde_json::from_str(&revision.bundle.compose).unwrap_or_default();

    for (name, service) in &mut Arc::make_mut(&mut revision.spec).services {
        let declared = &compose["services"][name.as_str()];
        let short = &declared["restart"];
        let long = &declared["deploy"]["restart_policy"];

        let is_given = !long["max_attempts"].is_null()
            || short.as_str().is_some_and(|text| text.contains(':'));
        if is_given || service.restart.max_attempts != FORMAT_1_ATTEMPTS {
            continue;
        }

        let runs_once = service.kind == ServiceKind::Job && short.is_null() && long.is_null();
        service.restart.max_attempts = if runs_once {
            0
        } else {
            RestartPolicy::UNLIMITED
        };
    }
}
