//! Collects from the store what a restore needs, and proposes it as one order to go back.

use std::sync::Arc;

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackTarget, SavedRelease};
use jaco_core::deployments::way_back::plan::{RollbackPlan, describe};
use jaco_core::deployments::{inheritance, previews, rules};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ingress::login_servers;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::notice::Notice;
use jaco_core::ports::control_plane::{DeploymentCalls, StateCalls, VolumeCalls};
use jaco_core::use_cases::{variables, way_back};
use jaco_core::volumes::restores::{self, ChosenSnapshots, RestoreRequest};
use jaco_core::volumes::snapshots::SavedDeployment;
use jaco_core::volumes::{Wanted, transfers};

use super::LocalControlPlane;

impl LocalControlPlane {
    pub(super) async fn restore(
        &self,
        caller: &Caller,
        request: &RestoreRequest,
    ) -> Result<RollbackPlan, Error> {
        let name = request.into.as_ref().unwrap_or(&request.wanted.deployment);
        let (target, notices) = self.restore_target(caller, request).await?;
        let order = RollbackOrder {
            deployment: name.clone(),
            target,
            terms: request.terms.clone(),
        };

        let state = self.state(true).await?;
        let mut plan = if request.is_preview {
            way_back::plan(&state, &order)?
        } else {
            let plan = describe(&state, &order)?;
            self.write(caller, Command::go_back(order)).await?;
            plan
        };

        plan.notices.splice(..0, notices);
        Ok(plan)
    }

    async fn restore_target(
        &self,
        caller: &Caller,
        request: &RestoreRequest,
    ) -> Result<(RollbackTarget, Vec<Notice>), Error> {
        let name = &request.wanted.deployment;
        let history = self.restorable_history(name, &request.choice).await?;
        let is_whole = request.wanted.key.is_empty();

        if let Some(target) = &request.into {
            let state = self.state(true).await?;
            let (transfers, notices) = previews::plan_refresh(&state, &history, request, target)?;
            let release = None;
            return Ok((RollbackTarget::Backup { transfers, release }, notices));
        }

        let mut request = request.clone();
        request.has_vanished =
            !is_whole && self.has_vanished_since_transfer(&request.wanted).await?;
        let chosen = restores::choose(&*self.state(true).await?, &history, &request)?;

        let mut notices = Vec::new();
        let mut release = None;
        if is_whole {
            let saved = self
                .saved_release(caller, &request, &chosen, &mut notices)
                .await?;
            notices.extend(transfers::without_snapshot(&saved.spec, &chosen.snapshots));
            release = Some(saved);
        }

        let state = self.state(true).await?;
        let spec = match &release {
            Some(release) => &release.spec,
            None => state.deployment(name)?.spec(),
        };
        let plan = restores::plan(&state, spec, chosen, &request)?;

        notices.extend(plan.notices);
        let transfers = plan.transfers;
        Ok((RollbackTarget::Backup { transfers, release }, notices))
    }

    /// Returns true if the node that a volume was last transferred to responds, and lacks it.
    async fn has_vanished_since_transfer(&self, wanted: &Wanted) -> Result<bool, Error> {
        let state = self.state(true).await?;
        let (name, group) = transfers::find(&state, wanted)?;
        let record = state.volume_copies.record(&wanted.deployment, &name);
        let has_arrived = record.is_some_and(|record| record.arrival.is_some());
        let Some(holder) = group
            .holder(&state)
            .filter(|node| has_arrived && !state.is_lost(node))
        else {
            return Ok(false);
        };

        let membership = self.require_member()?;
        let Ok(node) = membership.node(holder) else {
            return Ok(false);
        };
        let listed = node.volumes().list().await;
        Ok(listed.is_ok_and(|volumes| volumes.iter().all(|volume| volume.name != name)))
    }

    /// Reads the release that wrote the newest of the chosen snapshots.
    async fn saved_release(
        &self,
        caller: &Caller,
        request: &RestoreRequest,
        chosen: &ChosenSnapshots,
        notices: &mut Vec<Notice>,
    ) -> Result<SavedRelease, Error> {
        let name = &request.wanted.deployment;
        let newest = chosen
            .snapshots
            .iter()
            .max_by_key(|(_, snapshot)| snapshot.at);
        let (volume, newest) = newest.ok_or_else(|| request.choice.not_found(name))?;

        let membership = self.require_member()?;
        let saved = membership.store.deployment(name, volume, newest).await?;
        let (mut bundle, mut spec) = self.parse(saved.bundle()).await?;
        if spec.name != *name {
            let message = format!("these backups belong to deployment \"{}\"", spec.name);
            return Err(Error::new(ErrorCode::BackupInvalid, message));
        }

        // Without a saved spec, the images are looked up on the nodes.
        for image in saved.images.iter().filter(|_| !request.is_preview) {
            if let Err(error) = membership.copies.ensure(image).await {
                notices.push(Notice::ImageNotRestored {
                    image: image.name.to_string(),
                    error: error.to_string(),
                });
            }
        }

        let state = self.state(true).await?;
        if let Some(exact) = saved.spec(&state, &spec, newest.at) {
            spec = exact;
        } else {
            inheritance::arrange(&state, &mut bundle, &mut spec)?;
            rules::keep_open_routes(&state, &bundle, &mut spec);

            let (of_images, found) = self.pin(caller, &state, &mut spec, false).await;
            found.or_else(|error| {
                if request.is_preview {
                    Ok(())
                } else {
                    Err(error)
                }
            })?;
            notices.extend(of_images);
        }

        let is_known = state.lasting_deployment(name).is_some();
        if !is_known {
            notices.extend(login_servers::pin(&state, &mut spec));
        }

        let mut stored_variables = None;
        if !request.is_preview {
            self.store_files(caller, &saved, &mut spec).await?;

            let takes_variables = !is_known || request.terms.takes_old_values;
            if takes_variables && !saved.variables.is_empty() {
                let values = saved.variables.clone();
                stored_variables =
                    Some(variables::store_with_saved(self, caller, name, values).await?);
            }
        }

        take_bytes(&mut bundle.contents);
        take_bytes(&mut spec.contents);
        Ok(SavedRelease {
            migrations: saved.migrations(&state, &spec, newest.at),
            bundle: Arc::new(bundle),
            spec: Arc::new(spec),
            at: newest.at,
            files: saved.files().map(|(file, _)| file).collect(),
            variables: stored_variables,
        })
    }

    /// Stores the blobs of a backup on the members. They expire if the order is refused.
    async fn store_files(
        &self,
        caller: &Caller,
        saved: &SavedDeployment,
        spec: &mut DeploymentSpec,
    ) -> Result<(), Error> {
        self.recover_packs(caller, spec).await?;
        for (_, bytes) in saved.files() {
            self.store_blob(caller, bytes).await?;
        }

        let state = self.state(true).await?;
        let blobs = &self.require_member()?.blobs;
        blobs.store_for(&state, &caller.identity, spec).await?;
        self.find_existing_volumes(caller, &state, spec).await
    }

    /// Uploads the large binds of a saved deployment for the caller. A backup only names them, so
    /// they come from the members or from a saved state.
    async fn recover_packs(&self, caller: &Caller, spec: &DeploymentSpec) -> Result<(), Error> {
        let packs = spec.packs();
        if packs.is_empty() {
            return Ok(());
        }

        let membership = self.require_member()?;
        let states = membership.store.states()?;
        let paths = states.blob_paths().await?;

        for hash in packs {
            let bytes = match (membership.blobs.get(hash).await, paths.get(hash)) {
                (Ok(bytes), _) => bytes,
                (Err(_), Some(path)) => states.read(path).await?,
                (Err(_), None) => {
                    let message = format!(
                        "the store no longer has the large binds of this release; deploy {0} \
                         from its files, then run `jaco backup restore {0}/<volume>`",
                        spec.name
                    );
                    return Err(Error::new(ErrorCode::BackupInvalid, message));
                }
            };
            membership.blobs.send(&caller.identity, bytes).await?;
        }
        Ok(())
    }
}
