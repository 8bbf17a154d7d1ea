//! Changes the running release without its files.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::variables;
use crate::access::{Caller, Role};
use crate::cluster::ClusterState;
use crate::cluster::deployment::{Deployment, service_not_found};
use crate::cluster::variables::VariableChange;
use crate::deployments::view::changes::{AppliedRevision, changes};
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, ServiceName};
use crate::images::Digest;
use crate::manifest::annotations::ReleaseEdit;
use crate::manifest::{Bundle, parse};
use crate::notice::Notice;
use crate::ports::ControlPlane;
use crate::ports::control_plane::DeployOptions;

/// Stores a change of variables, which may be empty, and applies all of them to the current
/// release. If they cannot be applied, the change is not stored.
///
/// # Errors
///
/// `validation_failed` if a changed variable needs the project's files, or makes them invalid.
pub async fn apply_variables(
    plane: &dyn ControlPlane,
    caller: &Caller,
    name: &DeploymentName,
    change: &VariableChange,
) -> Result<AppliedRevision, Error> {
    let state = plane.state(true).await?;
    let mut edit = EditedRelease::of(&state, caller, name, ReleaseEdit::Variables)?;

    let mut values = variables::read(plane, &state, name).await?;
    let has_change =
        change.set.len() + change.remove.len() > 0 && !variables::is_committed(&state, caller);
    if has_change {
        change.apply_to(&mut values)?;
    }

    let notices = check_reach(&edit.running, &values, change)?;
    let blobs = edit
        .bundle
        .set_stored_variables(&values)
        .map_err(|mut error| {
            if has_change {
                error.message += "; the change is not stored, so first repeat it without --apply";
            }
            error
        });
    for blob in blobs? {
        plane.send(caller, blob.into_bytes()).await?;
    }

    if has_change {
        // The caller's write ID belongs to the apply.
        let unnumbered = Caller {
            write_id: None,
            ..caller.clone()
        };
        edit.deploy(plane, &unnumbered, true).await?;
        variables::change(plane, &unnumbered, name, change).await?;
    }

    let mut applied = edit.commit(plane, caller).await?;
    applied.notices.extend(notices);
    Ok(applied)
}

/// Predicts [`apply_variables`]. Stores nothing.
///
/// # Errors
///
/// Those of [`apply_variables`].
pub async fn plan_variables(
    plane: &dyn ControlPlane,
    caller: &Caller,
    name: &DeploymentName,
    change: &VariableChange,
) -> Result<AppliedRevision, Error> {
    let state = plane.state(true).await?;
    let mut edit = EditedRelease::of(&state, caller, name, ReleaseEdit::Variables)?;

    let mut values = variables::read(plane, &state, name).await?;
    if change.set.len() + change.remove.len() > 0 {
        change.apply_to(&mut values)?;
    }
    let notices = check_reach(&edit.running, &values, change)?;
    edit.bundle.set_stored_variables(&values)?;

    let mut planned = edit.plan(plane, caller).await?;
    planned.notices.extend(notices);
    Ok(planned)
}

/// Checks that new values would reach the containers that serve, and stay there. Returns notices.
fn check_reach(
    running: &Deployment,
    values: &BTreeMap<String, String>,
    change: &VariableChange,
) -> Result<Vec<Notice>, Error> {
    let spec = running.spec();
    if spec
        .services
        .keys()
        .any(|service| running.canary_share(service).is_some())
    {
        let message = "only the canary would get the new values; run `jaco rollout promote` or \
                       `jaco rollout abort` first";
        return Err(Error::invalid("variables", message));
    }
    if running.is_trying_new_code() {
        let message = "an update is in progress; wait for it, or run `jaco rollout abort` first";
        return Err(Error::invalid("variables", message));
    }

    let uses = running
        .revision()
        .bundle
        .facts
        .variable_uses
        .clone()
        .unwrap_or_default();
    if let Some(name) = uses.shadowed(values) {
        let message = format!(
            "this release has {name} from `env_file: .env`, so the stored value would not reach \
             it; move that file away and run `jaco deploy` first"
        );
        return Err(Error::invalid("variables", message));
    }

    let mut notices = Vec::new();
    for name in values.keys().filter(|name| !uses.reads(name)) {
        let overridden = Notice::OverriddenVariable {
            name: name.to_string(),
        };

        match (
            uses.overridden.contains(name),
            change.set.contains_key(name),
        ) {
            (true, true) => return Err(Error::invalid("variables", overridden.to_string())),
            (true, false) => notices.push(overridden),
            (false, true) => notices.push(Notice::UnreadVariable {
                name: name.to_string(),
            }),
            (false, false) => {}
        }
    }

    let pending = uses.pending(values);
    for name in pending
        .iter()
        .filter(|name| !values.contains_key(*name) && uses.read.contains_key(*name))
    {
        notices.push(Notice::RemovedVariableInUse {
            name: name.to_string(),
        });
    }
    let migrations = running.release().migrations.keys();
    for service in migrations.filter(|name| running.is_overtaken(name) && !pending.is_empty()) {
        notices.push(Notice::MigrationSkipped {
            service: service.clone(),
        });
    }
    Ok(notices)
}

/// Gives a service, and the others with its image, `image` or else the latest image of its tag.
///
/// # Errors
///
/// `service_not_found`, or `image_pull_failed` if the registry does not have the image.
pub async fn update_image(
    plane: &dyn ControlPlane,
    caller: &Caller,
    name: &DeploymentName,
    service: &ServiceName,
    image: Option<&str>,
) -> Result<AppliedRevision, Error> {
    with_image(plane, caller, name, service, image)
        .await?
        .commit(plane, caller)
        .await
}

/// Predicts [`update_image`].
///
/// # Errors
///
/// Those of [`update_image`].
pub async fn plan_image(
    plane: &dyn ControlPlane,
    caller: &Caller,
    name: &DeploymentName,
    service: &ServiceName,
    image: Option<&str>,
) -> Result<AppliedRevision, Error> {
    with_image(plane, caller, name, service, image)
        .await?
        .plan(plane, caller)
        .await
}

async fn with_image(
    plane: &dyn ControlPlane,
    caller: &Caller,
    name: &DeploymentName,
    service: &ServiceName,
    image: Option<&str>,
) -> Result<EditedRelease, Error> {
    let state = plane.state(true).await?;
    let mut edit = EditedRelease::of(&state, caller, name, ReleaseEdit::Image)?;
    let spec = Arc::clone(edit.running.spec());
    let old = &spec
        .services
        .get(service)
        .ok_or_else(|| service_not_found(&spec, service))?
        .container;

    if let Some(image) = image.filter(|image| *image != old.image) {
        edit.bundle.replace_image(&old.image, image);
    } else {
        let latest = latest_digest(plane, &old.image).await?;
        let users = spec.services_with_image(&old.image);
        edit.digests
            .extend(users.map(|(user, _)| (user.clone(), latest.clone())));
    }
    Ok(edit)
}

async fn latest_digest(plane: &dyn ControlPlane, image: &str) -> Result<Digest, Error> {
    if image.contains('@') {
        return Err(Error::invalid(
            "image",
            format!("{image} cannot move; name the new image"),
        ));
    }

    let mut digests = plane.registry_digests([image.to_owned()].into()).await?;
    let digest = digests
        .remove(image)
        .ok_or_else(|| Error::internal("no registry was queried"))?;
    digest.map(Digest::Index).map_err(|reason| {
        let message = format!("cannot pull \"{image}\", so nothing was changed: {reason}");
        Error::new(ErrorCode::ImagePullFailed, message).with("field", "image")
    })
}

/// A copy of the current release that is about to be applied.
struct EditedRelease {
    running: Arc<Deployment>,
    bundle: Bundle,
    /// The digest for each service that keeps the name of its image.
    digests: BTreeMap<ServiceName, Digest>,
}

impl EditedRelease {
    fn of(
        state: &ClusterState,
        caller: &Caller,
        name: &DeploymentName,
        edit: ReleaseEdit,
    ) -> Result<Self, Error> {
        caller.require(state, Role::Deploy, Some(name))?;
        let running = Arc::clone(state.deployment(name)?);
        let rules = [(
            name.is_ordinary(),
            "a preview changes only with `jaco preview up`",
        )];
        Error::unless_all_hold("deployment", &rules)?;

        let mut bundle = Bundle::clone(&running.revision().bundle);
        bundle.prepare_reuse();
        bundle.facts.edit = Some(edit);
        bundle.facts.expected_revision = Some(running.current);

        let services = running.spec().services.iter();
        let digests = services
            .filter_map(|(name, service)| Some((name.clone(), service.container.digest.clone()?)));
        Ok(Self {
            digests: digests.collect(),
            running,
            bundle,
        })
    }

    async fn plan(
        mut self,
        plane: &dyn ControlPlane,
        caller: &Caller,
    ) -> Result<AppliedRevision, Error> {
        let mut planned = self.deploy(plane, caller, true).await?;

        // The dry run has compared the sizes of the files, but the scales would stay.
        let scaled = &self.running.release().sizes;
        planned.changes.retain_mut(|change| {
            if change
                .replicas
                .take_if(|_| scaled.contains_key(change.name.as_str()))
                .is_none()
            {
                return true;
            }
            change.keys.retain(|key| key != "replicas");
            !change.keys.is_empty()
        });
        Ok(planned)
    }

    async fn commit(
        mut self,
        plane: &dyn ControlPlane,
        caller: &Caller,
    ) -> Result<AppliedRevision, Error> {
        let mut applied = self.deploy(plane, caller, false).await?;

        // The apply has compared the sizes of the files, and the scales have stayed.
        let after = plane.state(true).await.map_err(Error::after_change)?;
        applied.changes = changes(
            Some(self.running.spec()),
            after.deployment(&self.running.name)?.spec(),
        );
        Ok(applied)
    }

    async fn deploy(
        &mut self,
        plane: &dyn ControlPlane,
        caller: &Caller,
        dry_run: bool,
    ) -> Result<AppliedRevision, Error> {
        let name = &self.running.name;
        let old = self.running.spec();

        for (service, new) in &parse(&self.bundle)?.services {
            let Some(before) = old.services.get(service).map(|before| &before.container) else {
                continue;
            };
            if before.image != new.container.image {
                self.digests.remove(service);
            } else if before.digest.as_ref() == self.digests.get(service) {
                continue;
            }

            // The others with its image would start without its migration.
            if self.running.is_stopped(service) && !new.pre_start.is_empty() {
                let message =
                    format!("{service} is stopped; run `jaco start {name}/{service}` first");
                return Err(Error::invalid("service", message));
            }
        }
        self.bundle.facts.promoted_images = self.digests.clone();

        let options = DeployOptions {
            dry_run,
            is_stored: true,
            ..DeployOptions::default()
        };
        plane.deploy(caller, self.bundle.clone(), options).await
    }
}
