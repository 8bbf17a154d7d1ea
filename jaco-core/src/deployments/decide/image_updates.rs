//! Applies the leader's commands about watched tags.

use std::sync::Arc;

use super::deploy;
use crate::access::entry::EntryCaller;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::RevisionCause;
use crate::cluster::files::bind;
use crate::cluster::image_updates::{TagCommand, TagStep};
use crate::cluster::queries::expected_revision;
use crate::cluster::state::ClusterState;
use crate::id::DeploymentName;

pub(crate) fn run(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    command: TagCommand,
) -> Applied {
    let mut deployment = Arc::clone(deploy::live(state, name)?);
    expected_revision::compare(name, deployment.current, command.revision)?;

    match command.step {
        TagStep::Checked(results) => {
            let current = deployment.current;
            let mut records = deployment.revision().tags.clone();
            for tag in deployment.spec().watched_tags() {
                if let Some(result) = results.get(tag.image) {
                    records.record_check(&tag, result, state.clock);
                }
            }

            Arc::make_mut(&mut deployment)
                .change_revision(current, |revision| revision.tags = records);
            state.deployments.insert(name.clone(), deployment);
            Ok(Outcome::Done)
        }
        TagStep::Roll(mut pins) => {
            let current = deployment.revision();
            let mut spec = Arc::clone(&current.spec);
            for (name, service) in &mut Arc::make_mut(&mut spec).services {
                if let Some((digest, hash)) = pins.remove(name) {
                    service.container.digest = Some(digest);
                    service.spec_hash = hash;
                    service.manifest_hash = None;
                }
            }

            let spec = bind(&state.files, &spec)?;
            let cause = RevisionCause::ImageUpdate;
            deploy::create_revision(
                state,
                caller,
                cause,
                &current.bundle,
                &spec,
                current.granted,
                None,
            )
        }
    }
}
