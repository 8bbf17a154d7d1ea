use std::sync::Arc;

use super::deploy;
use crate::v3::access::entry::EntryCaller;
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::deployment::RevisionCause;
use crate::v3::cluster::expected_revision;
use crate::v3::cluster::files::bind;
use crate::v3::cluster::image_updates::{TagCommand, TagStep};
use crate::v3::cluster::state::ClusterState;
use crate::v3::id::DeploymentName;

pub(super) fn run(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    command: TagCommand,
) -> Applied {
    let mut deployment = Arc::clone(deploy::live(state, name)?);
    expected_revision::compare(name, deployment.current, command.revision)?;

    match command.step {
        TagStep::Checked(results) => {
            let mut records = deployment.tag_records();
            for tag in deployment.spec().watched_tags() {
                if let Some(result) = results.get(tag.image) {
                    records.record_check(&tag, result, state.clock);
                }
            }

            Arc::make_mut(&mut deployment).store_tag_records(records);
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
