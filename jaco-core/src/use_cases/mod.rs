//! API operations that combine several reads and writes of the control plane.

#[doc(hidden)]
pub mod exposure;
#[doc(hidden)]
pub mod host_data;
mod offload;
pub mod recovery;
pub mod rehearsal;
pub mod releases;
mod revisions;
pub mod sources;
pub mod variables;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;

use crate::access::{Caller, Role};
use crate::cluster::apply::{admits, previous_release};
use crate::cluster::deployment::Maintenance;
use crate::cluster::kept_variables::RollbackTarget;
use crate::cluster::operation::Operation;
use crate::cluster::update_action::{RollbackRisks, UpdateAction};
use crate::cluster::{ClusterState, Command, Outcome, precheck};
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::images::digests;
use crate::losses;
use crate::manifest::placeholders;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::{Bundle, parse};
use crate::notice::Notice;
use crate::ports::control_plane::{DeploymentCalls, StateCalls};
use crate::scheduler::forecast::{self, Forecast, Scenario};
use crate::view;
use crate::view::changes::AppliedRevision;
use crate::view::deployment::DeploymentDetail;
use crate::view::image_updates::TagList;
use crate::view::plan::DetailedForecast;
use crate::view::receipt::MaintenanceSet;
use crate::view::receipt::RunStarted;
use crate::view::revision_diff::{self, RevisionDiff, RevisionRange};
use crate::volumes::{bind_layout, undo};
use offload::SameThread;
use revisions::{commit_revision, release_rollback, renewed_rollback};

pub use offload::Offload;

/// The input of `jaco plan`.
#[derive(Clone, Default)]
pub struct PlanQuery {
    /// The JSON of a [`Bundle`] to apply. Decoding it is part of the offloaded work.
    pub bundle: Option<Vec<u8>>,
    /// A node to treat as lost.
    pub lose: Option<NodeName>,
    /// If true, image tags are resolved to digests again.
    pub pull: bool,
    /// The subjects of the [losses] that the bundle may cause.
    pub accept_loss: BTreeSet<String>,
}

/// The operations on deployments that every [`ControlPlane`](crate::ports::ControlPlane) has.
#[async_trait]
pub trait UseCases: StateCalls + DeploymentCalls {
    /// Predicts the effect of an apply, of losing a node, or of both. Writes nothing.
    async fn plan(
        &self,
        caller: &Caller,
        query: PlanQuery,
        executor: &impl Offload,
    ) -> Result<Forecast, Error> {
        Ok(self.plan_in_detail(caller, query, executor).await?.forecast)
    }

    /// Predicts like [`Self::plan`], and adds the current revision and the changed variables.
    async fn plan_in_detail(
        &self,
        caller: &Caller,
        query: PlanQuery,
        executor: &impl Offload,
    ) -> Result<DetailedForecast, Error> {
        let mut plan = DetailedForecast::default();
        let complete = self.state(false).await?;
        let state = complete.visible_to(&caller.rights);
        let mut scenario = Scenario {
            change: None,
            loss: query.lose,
        };
        let mut notices = Vec::new();
        if let Some(json) = query.bundle {
            let reader = caller.clone();
            let checked = Arc::clone(&complete);
            let (mut bundle, mut spec) = executor
                .offload(move || check_bundle(&checked, &reader, &json))
                .await?;

            if bundle.has_placeholders() {
                let values = variables::read(self, &*self.state(true).await?, &spec.name).await?;
                (bundle, spec) = executor
                    .offload(move || with_values(bundle, &values))
                    .await?;
            }
            plan.compare(&state, &spec);

            digests::pin_promoted(&bundle, &mut spec)?;
            notices = self.pin_images(caller, &state, &mut spec, query.pull).await;

            // The images of a reader's plan are not looked up.
            if caller.rights.has(Role::Deploy, Some(&spec.name)) {
                precheck::check_inputs(&complete, &bundle, &spec, &caller.rights)?;
            }
            bundle.accepted.subjects = query.accept_loss;
            let losses = losses::check(&state, &mut bundle, &spec)?;
            notices.extend(losses.iter().map(Notice::from));

            let apply = Command::Apply {
                bundle: Arc::new(bundle),
                spec: Arc::new(spec),
                privileged: caller.rights.allow_privileged,
            };
            scenario.change = Some((caller.identity.clone(), apply));
        }
        let mut forecast = executor
            .offload(move || forecast::predict(&state, &scenario, state.clock))
            .await?;
        if let Some(lost) = &forecast.node {
            let visible = complete.visible_to(&caller.rights);
            notices.extend(recovery::image_notices(self, &visible, lost).await);
            plan.clients =
                view::domain_reach::after_loss(&complete, &visible, &self.consensus(), lost);
            forecast.account_for_majority(&visible, &self.consensus());
        }
        forecast.notices.extend(notices);
        Ok(DetailedForecast { forecast, ..plan })
    }

    /// Compares the images of one deployment, or of all `visible` ones, with their registries.
    async fn outdated_images(
        &self,
        visible: &ClusterState,
        only: Option<&DeploymentName>,
    ) -> Result<TagList, Error> {
        let deployments = match only {
            Some(name) => vec![visible.deployment(name)?],
            None => visible.deployments.values().collect(),
        };
        let images = deployments
            .iter()
            .flat_map(|deployment| deployment.spec().used_tags())
            .filter(|tag| tag.running.is_some())
            .map(|tag| tag.image.to_owned())
            .collect();
        let results = self.registry_digests(images).await?;

        let rows = deployments
            .iter()
            .flat_map(|deployment| view::image_updates::rows(visible, deployment, &results));
        Ok(TagList {
            images: rows.collect(),
        })
    }

    /// Sets the replica count of a service in a new revision.
    async fn scale(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        service: ServiceName,
        replicas: u32,
    ) -> Result<AppliedRevision, Error> {
        let command = Command::Scale {
            deployment: deployment.clone(),
            service,
            replicas,
        };
        commit_revision(self, caller, deployment, command).await
    }

    /// Restores revision `to`, or else the release that served before the current one.
    async fn rollback(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        to: Option<u64>,
    ) -> Result<AppliedRevision, Error> {
        // Read consistently, since a lagging node could mistake an earlier revision for the
        // current one.
        let state = self.state(true).await?;
        caller.require(&state, Role::Deploy, Some(deployment))?;

        let from = state.deployment(deployment)?.current;
        let Some(to) = to else {
            let to = previous_release(&state, deployment)?;
            let command = release_rollback(&state, caller, deployment, from, to)?;
            return commit_revision(self, caller, deployment, command).await;
        };
        let target = RollbackTarget::Revision(to);

        let renewed = renewed_rollback(&state, caller, deployment, from, target)?;
        let command = renewed.unwrap_or_else(|| Command::Rollback {
            deployment: deployment.clone(),
            to: Some(to),
        });
        commit_revision(self, caller, deployment, command).await
    }

    /// Restores revision `to` with its data, or else the latest revision whose data was saved.
    async fn rollback_data(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        to: Option<u64>,
        risks: RollbackRisks,
    ) -> Result<AppliedRevision, Error> {
        let state = self.state(true).await?;
        caller.require(&state, Role::Deploy, Some(deployment))?;

        let running = state.deployment(deployment)?;
        let to = match to {
            Some(to) => to,
            None => undo::target(running, None)?.base,
        };
        let target = RollbackTarget::Data(to, risks);
        let command = renewed_rollback(&state, caller, deployment, running.current, target)?
            .unwrap_or_else(|| UpdateAction::RollBackData(to, risks).command(deployment));

        let mut applied = commit_revision(self, caller, deployment, command).await?;
        applied.notices = view::rollout::unstoppable_steps(&state, running);
        Ok(applied)
    }

    /// Performs an action on the latest update, and returns the revision that is current then.
    async fn steer_update(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        action: UpdateAction,
    ) -> Result<AppliedRevision, Error> {
        let before = self.state(false).await?;
        let mut applied =
            commit_revision(self, caller, deployment, action.command(deployment)).await?;

        if let Some(deployment) = before.deployments.get(deployment) {
            applied.notices = view::rollout::unstoppable_steps(&before, deployment);
            if action == UpdateAction::Abort {
                applied
                    .notices
                    .extend(view::rollout::mixed_data(deployment));
                if applied.changed {
                    applied
                        .notices
                        .extend(view::rollout::finishing_jobs(deployment));
                }
            }
        }
        Ok(applied)
    }

    /// Replaces the replicas of one service, or of all, in a new revision.
    async fn restart(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        service: Option<ServiceName>,
    ) -> Result<AppliedRevision, Error> {
        let command = Command::restart(deployment, service)?;
        commit_revision(self, caller, deployment, command).await
    }

    /// Stops and starts the existing containers of one service, or of all, in a new revision.
    async fn restart_in_place(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        service: Option<ServiceName>,
    ) -> Result<AppliedRevision, Error> {
        let command = Operation::RestartInPlace(deployment, service).into_command();
        commit_revision(self, caller, deployment, command).await
    }

    /// Starts the maintenance of a deployment's routes, or ends it if `mode` is `None`.
    async fn set_maintenance(
        &self,
        caller: &Caller,
        deployment: DeploymentName,
        mode: Option<Maintenance>,
    ) -> Result<MaintenanceSet, Error> {
        let receipt = MaintenanceSet {
            deployment: deployment.clone(),
            maintenance: mode.is_some(),
        };
        let command = Command::Maintenance { deployment, mode };
        self.write(caller, command).await?;
        Ok(receipt)
    }

    /// Starts a run of a scheduled service.
    async fn run_now(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        service: ServiceName,
    ) -> Result<RunStarted, Error> {
        let command = Command::RunNow {
            deployment: deployment.clone(),
            service,
        };
        match self.write(caller, command).await? {
            Outcome::OneOff { replica } => Ok(RunStarted { replica }),
            other => Err(Error::internal(format!("unexpected outcome {other:?}"))),
        }
    }

    /// Returns a deployment of the `visible` state with its manifests. Showing secrets requires
    /// the deploy role, and commits an audit event first.
    async fn describe(
        &self,
        caller: &Caller,
        visible: &ClusterState,
        name: &DeploymentName,
        show_secrets: bool,
    ) -> Result<DeploymentDetail, Error> {
        self.describe_on(caller, visible, name, show_secrets, &SameThread)
            .await
    }

    /// Describes like [`Self::describe`], and redacts the manifests on `executor`.
    async fn describe_on(
        &self,
        caller: &Caller,
        visible: &ClusterState,
        name: &DeploymentName,
        show_secrets: bool,
        executor: &impl Offload,
    ) -> Result<DeploymentDetail, Error> {
        if show_secrets {
            allow_secrets(self, caller, name).await?;
        }
        let bundle = &visible.deployment(name)?.revision().bundle;
        let hashes = bundle.contents.keys().cloned().collect();
        let contents = self.contents(hashes).await;

        let state = visible.clone();
        let name = name.clone();
        executor
            .offload(move || view::deployment::detail(&state, &name, show_secrets, &contents))
            .await
    }

    /// Compares two revisions of a deployment of the `visible` state. Showing secrets has the same
    /// conditions as in [`Self::describe`].
    async fn diff(
        &self,
        caller: &Caller,
        visible: &ClusterState,
        (name, range): (&DeploymentName, RevisionRange),
        show_secrets: bool,
    ) -> Result<RevisionDiff, Error> {
        self.diff_on(caller, visible, name, range, show_secrets, &SameThread)
            .await
    }

    /// Compares like [`Self::diff`], and redacts the manifests on `executor`.
    async fn diff_on(
        &self,
        caller: &Caller,
        visible: &ClusterState,
        name: &DeploymentName,
        range: RevisionRange,
        show_secrets: bool,
        executor: &impl Offload,
    ) -> Result<RevisionDiff, Error> {
        let revisions = range.resolve(visible.deployment(name)?)?;
        if show_secrets {
            allow_secrets(self, caller, name).await?;
        }
        let [old, new] = revisions.map(|revision| revision.bundle.contents.keys());
        let hashes = old.chain(new).cloned().collect();
        let blobs = self.contents(hashes).await;

        let revisions = revisions.map(Clone::clone);
        executor
            .offload(move || {
                Ok(revision_diff::diff(
                    revisions.each_ref(),
                    show_secrets,
                    &blobs,
                ))
            })
            .await
    }
}

/// Checks that the caller may see the secrets of a deployment, and commits the audit event.
async fn allow_secrets(
    plane: &(impl StateCalls + DeploymentCalls + ?Sized),
    caller: &Caller,
    name: &DeploymentName,
) -> Result<(), Error> {
    caller.require(&*plane.state(false).await?, Role::Deploy, Some(name))?;
    let deployment = name.clone();
    let command = Command::ShowSecrets { deployment };
    plane.write(caller, command).await.map(drop)
}

impl<T: StateCalls + DeploymentCalls + ?Sized> UseCases for T {}

/// Decodes the bundle of a request, without the entries that only the cluster may write.
///
/// # Errors
/// `validation_failed` for malformed JSON, or an entry that this version does not support.
pub fn decode_bundle(bytes: &[u8]) -> Result<Bundle, Error> {
    let mut bundle: Bundle = serde_json::from_slice(bytes).map_err(|error| {
        let message = format!("the bundle is malformed: {error}");
        Error::new(ErrorCode::ValidationFailed, message).with("field", "bundle")
    })?;

    bundle.admit()?;
    Ok(bundle)
}

/// Parses a bundle, and checks that the caller can read the deployment and could apply it.
fn check_bundle(
    state: &Arc<ClusterState>,
    caller: &Caller,
    bytes: &[u8],
) -> Result<(Bundle, DeploymentSpec), Error> {
    let mut bundle = decode_bundle(bytes)?;
    let mut spec = parse(&bundle)?;
    let visible = state.visible_to(&caller.rights);
    caller.require(&visible, Role::Read, Some(&spec.name))?;
    if spec.name.is_preview() {
        return Err(Error::invalid("deployment", "a preview cannot be planned"));
    }

    // A conflict names another deployment, so only a caller who could apply may learn of it.
    let may_apply = caller.rights.has(Role::Deploy, Some(&spec.name));
    let checked = if may_apply { state } else { &visible };

    bind_layout::arrange(checked, &mut bundle, &mut spec)?;
    admits(checked, &spec, &caller.rights)?;
    precheck::check_revision(checked, &spec, &caller.rights)?;
    Ok((bundle, spec))
}

/// Replaces the placeholders of a valid bundle. The error omits details, which could quote a value.
fn with_values(
    bundle: Bundle,
    values: &BTreeMap<String, String>,
) -> Result<(Bundle, DeploymentSpec), Error> {
    let filled = placeholders::fill(bundle, values);
    let spec = filled.as_ref().and_then(|bundle| parse(bundle).ok());

    filled.zip(spec).ok_or_else(|| {
        let message = "the files are invalid with the variables of the cluster; plan with the role \
                       \"deploy\" to see why";
        Error::new(ErrorCode::ValidationFailed, message).with("field", "variables")
    })
}
