//! The settings that new files take over from the running deployment.

use crate::cluster::ClusterState;
use crate::error::Error;
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, ServiceKind};
use crate::notice::Notice;
use crate::volumes::bind_layout;

/// Fits new files to what runs, and returns the notices about their binds.
///
/// # Errors
///
/// `validation_failed` if their binds do not fit the deployment's.
pub fn arrange(
    state: &ClusterState,
    bundle: &mut Bundle,
    spec: &mut DeploymentSpec,
) -> Result<Vec<Notice>, Error> {
    let notices = bind_layout::arrange(state, bundle, spec)?;

    keep_restarting(state, bundle, spec);
    Ok(notices)
}

/// Keeps restarting a service after every exit if it has done so by default. A worker that exits
/// with 0 after a thousand tasks would otherwise stop, although its policy was never edited.
fn keep_restarting(state: &ClusterState, bundle: &Bundle, spec: &mut DeploymentSpec) {
    let Some(running) = state.lasting_deployment(&spec.name) else {
        return;
    };

    let mut weakened = Vec::new();
    for (name, new) in &mut spec.services {
        if let Some(old) = running.spec().services.get(name)
            && [old.kind, new.kind] == [ServiceKind::Service; 2]
            && old.restart.condition.is_always()
            && !new.restart.condition.is_always()
        {
            weakened.push((name, old, new));
        }
    }
    if weakened.is_empty() {
        return;
    }

    let unset = [&running.revision().bundle, bundle].map(Bundle::services_without_restart);
    for (name, old, new) in weakened {
        if unset.iter().all(|services| services.contains(name)) {
            new.restart = old.restart.clone();
        }
    }
}
