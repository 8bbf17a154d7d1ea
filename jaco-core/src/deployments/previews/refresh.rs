//! Plans `jaco backup restore --into`, which fills another deployment with the data of a preview.
//!
//! The transfer has one more stage than a restore. In `Sending`, the target's node scrubs the
//! backup in scratch volumes, and stores the result as a snapshot of the target. The target thus
//! never has the original data, and keeps all of its own if one scrub fails.

use std::collections::BTreeMap;

use super::data;
use crate::cluster::ClusterState;
use crate::cluster::volume_copies::{Transfer, TransferStage};
use crate::error::Error;
use crate::id::DeploymentName;
use crate::notice::Notice;
use crate::volumes::restores::{self, RestoreRequest};
use crate::volumes::store::SnapshotHistory;
use crate::volumes::transfers;
use crate::volumes::wal_archive::shortfall;

/// Returns the transfers that fill `target` from the backups that a request chooses, and notices.
///
/// # Errors
///
/// `validation_failed` if `previews.data` does not list the volumes, or the target lacks them.
pub fn plan_refresh(
    state: &ClusterState,
    history: &SnapshotHistory,
    request: &RestoreRequest,
    target: &DeploymentName,
) -> Result<(Vec<Transfer>, Vec<Notice>), Error> {
    let wanted = &request.wanted;
    let name = &wanted.deployment;
    let source = state.deployment(name)?.spec();
    let spec = state.deployment(target)?.spec();
    let refused = |message: String| Error::invalid("into", message);

    if target == name || wanted.node.is_some() {
        return Err(refused(
            "--into needs another deployment, and takes no --node".to_owned(),
        ));
    }

    let only = (!wanted.key.is_empty()).then(|| transfers::find(state, wanted));
    let only = only.transpose()?.map(|(volume, _)| volume);
    let available = restores::of_one_time(state, history, &request.choice);
    let mut snapshots = BTreeMap::new();
    let mut notices = Vec::new();

    for (key, volume) in &source.volumes {
        if only
            .as_ref()
            .is_some_and(|only| *only != volume.engine_name)
        {
            continue;
        }

        let Some(rules) = source
            .previews
            .as_ref()
            .and_then(|policy| policy.data.get(key))
        else {
            notices.push(Notice::VolumeNotRefreshed {
                key: key.clone(),
                source: name.clone(),
            });
            continue;
        };
        rules.check_scrub(source, key)?;

        let own = spec.volumes.get(key).filter(|own| own.is_plain());
        let own = own.ok_or_else(|| refused(format!("{target} has no volume {key} of its own")))?;
        let snapshot = available.get(&volume.engine_name);
        let snapshot = snapshot.ok_or_else(|| request.choice.not_found(name))?;
        shortfall::check(
            state,
            name,
            (&volume.engine_name, snapshot),
            &request.choice,
        )?;
        snapshots.insert(own.engine_name.clone(), snapshot.clone());
    }

    if snapshots.is_empty() {
        return Err(refused(format!(
            "only the volumes of `previews.data` may leave {name}; list them there, each with \
             the `scrub` command that removes its private data, and deploy {name}"
        )));
    }

    let mut transfers = data::restores(state, source, spec, &snapshots)?;
    for transfer in &mut transfers {
        if !transfer.is_in_place() {
            let message = format!("no node that is up has the volumes of {target}; start it first");
            return Err(refused(message));
        }

        transfer.stage = TransferStage::Sending;
        transfer.origin = Some(name.clone());
        transfer.options = request.terms.options;
        // The marks of one deployment mean nothing to another, whose migrations therefore run.
        transfer.migrations.clear();
    }
    Ok((transfers, notices))
}
