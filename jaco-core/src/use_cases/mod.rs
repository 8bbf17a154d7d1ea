//! API operations that combine several reads and writes of the control plane.

pub mod actions;
pub mod exposure;
pub mod forges;
pub mod host_data;
mod offload;
pub mod receipt;
pub mod recovery;
pub mod rehearsal;
pub mod releases;
mod revisions;
pub mod sign_in;
pub mod sources;
pub mod variables;
pub mod way_back;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
pub use offload::{Offload, SameThread};
use receipt::{MaintenanceSet, RunStarted};
use revisions::commit_revision;

use crate::access::{Caller, Role};
use crate::cluster::deployment::Maintenance;
use crate::cluster::one_off::OneOffRequest;
use crate::cluster::update_action::UpdateAction;
use crate::cluster::{ClusterState, Command};
use crate::deployments::decide::deploy::admits;
use crate::deployments::rollouts::report;
use crate::deployments::view::changes::AppliedRevision;
use crate::deployments::view::deployment::{self, DeploymentDetail};
use crate::deployments::view::one_off::has_started;
use crate::deployments::view::revision_diff::{self, RevisionDiff, RevisionRange};
use crate::deployments::{inheritance, losses, rules};
use crate::error::{Error, ErrorCode};
use crate::forecast::{self, Forecast, Scenario};
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::images::digests;
use crate::ingress::view::domain_reach;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::{Bundle, parse, placeholders};
use crate::notice::Notice;
use crate::ports::control_plane::{DeploymentCalls, StateCalls};
use crate::status::image_updates::{self, TagList};

/// The input of `jaco plan`.
#[derive(Clone, Default)]
pub struct PlanQuery {
    /// The files to apply.
    pub bundle: Option<Bundle>,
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
        let complete = self.state(false).await?;
        let state = complete.visible_to(&caller.rights);
        let mut scenario = Scenario {
            change: None,
            loss: query.lose,
        };
        let mut notices = Vec::new();
        if let Some(bundle) = query.bundle {
            let reader = caller.clone();
            let checked = Arc::clone(&complete);
            let (mut bundle, mut spec) = executor
                .offload(move || check_bundle(&checked, &reader, bundle))
                .await?;

            if bundle.facts.has_placeholders {
                let values = variables::read(self, &*self.state(true).await?, &spec.name).await?;
                (bundle, spec) = executor
                    .offload(move || with_values(bundle, &values))
                    .await?;
            }

            digests::pin_promoted(&bundle, &mut spec)?;
            notices = self.pin_images(caller, &state, &mut spec, query.pull).await;

            // The images of a reader's plan are not looked up.
            if caller.rights.has(Role::Deploy, Some(&spec.name)) {
                rules::check_inputs(&complete, &bundle, &spec, &caller.rights)?;
            }
            bundle.accepted.subjects = query.accept_loss;
            let losses = losses::check(&state, &mut bundle, &spec)?;
            notices.extend(losses.iter().map(Notice::from));

            scenario.change = Some(Command::apply(bundle, spec));
        }
        let mut forecast = executor
            .offload(move || forecast::predict(&state, &scenario, state.clock))
            .await?;
        if let Some(lost) = &forecast.node {
            let visible = complete.visible_to(&caller.rights);
            notices.extend(recovery::image_notices(self, &visible, lost).await);
            forecast.clients =
                domain_reach::after_loss(&complete, &visible, &self.consensus(), lost);
            forecast.account_for_majority(&visible, &self.consensus());
        }
        forecast.notices.extend(notices);
        Ok(forecast)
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
            .flat_map(|deployment| image_updates::rows(visible, deployment, &results));
        Ok(TagList {
            images: rows.collect(),
        })
    }

    /// Sets the replica counts of services in this order, all or none. Each gets its own revision.
    async fn scale(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        sizes: Vec<(ServiceName, u32)>,
    ) -> Result<AppliedRevision, Error> {
        if BTreeSet::from_iter(sizes.iter().map(|(service, _)| service)).len() < sizes.len() {
            let message = format!("name each service of {deployment} at most once");
            return Err(Error::invalid("services", message));
        }

        let command = match &sizes[..] {
            [(service, replicas)] => Command::Scale {
                deployment: deployment.clone(),
                service: service.clone(),
                replicas: *replicas,
            },
            _ => Command::ScaleTogether(deployment.clone(), sizes),
        };
        commit_revision(self, caller, deployment, command).await
    }

    /// Performs an action on the latest update, and returns the revision that is current then.
    async fn steer_update(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        action: UpdateAction,
    ) -> Result<AppliedRevision, Error> {
        let before = self.state(false).await?;
        let mut applied = commit_revision(
            self,
            caller,
            deployment,
            Command::SteerUpdate(deployment.clone(), action),
        )
        .await?;

        if let Some(deployment) = before.deployments.get(deployment) {
            applied.notices = report::unstoppable_steps(&before, deployment);
            if action == UpdateAction::Abort {
                applied.notices.extend(report::mixed_data(deployment));
                if applied.changed {
                    applied.notices.extend(report::finishing_jobs(deployment));
                }
            }
        }
        Ok(applied)
    }

    /// Restarts one service, or all, in a new revision. `recreate` replaces their containers.
    async fn restart(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        service: Option<ServiceName>,
        recreate: bool,
    ) -> Result<AppliedRevision, Error> {
        let command = Command::Restart {
            deployment: deployment.clone(),
            service,
            recreate,
        };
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
        RunStarted::of(self.write(caller, command).await?)
    }

    /// Starts a one-off container that runs without a client, and waits for its start.
    async fn run_detached(
        &self,
        caller: &Caller,
        (deployment, service): (DeploymentName, ServiceName),
        wanted: OneOffRequest,
    ) -> Result<RunStarted, Error> {
        let name = deployment.clone();
        let command = Command::OneOff {
            deployment,
            service,
            wanted,
            attendant: None,
        };
        let started = RunStarted::of(self.write(caller, command).await?)?;

        // A run that has been reported as failed must not start later.
        if let Err(error) = self.await_run(&name, &started.replica).await {
            let unnumbered = Caller {
                write_id: None,
                ..caller.clone()
            };
            drop(
                self.write(&unnumbered, Command::CancelRun(name, started.replica))
                    .await,
            );
            return Err(error);
        }
        Ok(started)
    }

    /// Waits until a one-off container has started. Fails if it never will.
    async fn await_run(&self, deployment: &DeploymentName, run: &ReplicaId) -> Result<(), Error> {
        // Another member may have committed the command, so catch up first.
        let mut state = self.state(true).await.map_err(Error::after_change)?;

        while !has_started(&state, deployment, run)? {
            self.changed_after(state.index).await;
            state = self.state(false).await?;
        }
        Ok(())
    }

    /// Returns a deployment of the `visible` state with its manifests. Showing secrets requires
    /// the deploy role, and commits an audit event first.
    async fn describe(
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
            .offload(move || deployment::detail(&state, &name, show_secrets, &contents))
            .await
    }

    /// Compares two revisions of a deployment of the `visible` state. Showing secrets has the same
    /// conditions as in [`Self::describe`].
    async fn diff(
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

/// Parses a bundle, and checks that the caller can read the deployment and could apply it.
fn check_bundle(
    state: &Arc<ClusterState>,
    caller: &Caller,
    mut bundle: Bundle,
) -> Result<(Bundle, DeploymentSpec), Error> {
    let mut spec = parse(&bundle)?;
    let visible = state.visible_to(&caller.rights);
    caller.require(&visible, Role::Read, Some(&spec.name))?;
    if spec.name.is_preview() {
        return Err(Error::invalid("deployment", "a preview cannot be planned"));
    }

    // A conflict names another deployment, so only a caller who could apply may learn of it.
    let may_apply = caller.rights.has(Role::Deploy, Some(&spec.name));
    let checked = if may_apply { state } else { &visible };

    inheritance::arrange(checked, &mut bundle, &mut spec)?;
    admits(checked, &spec, &caller.rights)?;
    rules::check_revision(checked, &spec, &caller.rights)?;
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
