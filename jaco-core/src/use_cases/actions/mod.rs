//! The changes that the console offers. Each has a plan, and is made only while that plan holds.
//!
//! [`perform`] plans the action again, and compares the result with the plan that was confirmed.
//! Its command then carries the state of that second plan, which the leader compares with its own.

mod draft;
mod request;
mod steps;

use super::offload::Offload;
use super::{releases, variables, way_back};
use crate::access::{Caller, Role};
use crate::cluster::Outcome;
use crate::cluster::shown_state::{ShownState, ShownSubject};
use crate::error::Error;
use crate::ports::ControlPlane;
use draft::{ActionDraft, ActionEffect, no_change};

pub use request::{ActionPlan, ActionReceipt, DeploymentAction, PlannedAction};
pub use steps::{ActionStep, StepVerb};

/// Returns the plan of an action. Writes nothing.
///
/// # Errors
///
/// The error with which the action would be refused.
pub async fn plan(
    plane: &dyn ControlPlane,
    executor: &impl Offload,
    caller: &Caller,
    action: &PlannedAction,
) -> Result<ActionPlan, Error> {
    Ok(prepare(plane, executor, caller, action).await?.0.plan)
}

/// Carries out the plan with the ID `confirmed`.
///
/// # Errors
///
/// Those of [`plan`], or `validation_failed` of the kind `plan_outdated`.
pub async fn perform(
    plane: &dyn ControlPlane,
    executor: &impl Offload,
    caller: &Caller,
    action: &PlannedAction,
    confirmed: &str,
) -> Result<ActionReceipt, Error> {
    // The first attempt has changed the state, so its retry would find the plan outdated.
    let state = plane.state(true).await?;
    if let Some(written) = caller.write_key().and_then(|key| state.written.get(&key)) {
        return Ok(receipt(written.outcome.clone()));
    }

    let (draft, shown) = prepare(plane, executor, caller, action).await?;
    if draft.plan.id != confirmed {
        return Err(shown.refusal());
    }
    let caller = &Caller {
        shown: Some(shown),
        ..caller.clone()
    };

    let applied = match draft.effect {
        ActionEffect::Write(command) => return plane.write(caller, *command).await.map(receipt),
        ActionEffect::Restore(request) => {
            plane.restore_from_store(caller, &request).await?;
            return Ok(ActionReceipt::default());
        }
        ActionEffect::Store(name, change) => {
            variables::change(plane, caller, &name, &change).await?;
            return Ok(ActionReceipt::default());
        }
        ActionEffect::ApplyVariables(name) => {
            releases::apply_variables(plane, caller, &name, &no_change()).await?
        }
        ActionEffect::UpdateImage(name, service, image) => {
            releases::update_image(plane, caller, &name, &service, image.as_deref()).await?
        }
        ActionEffect::Open(copy, service, choice) => {
            way_back::open_backup(plane, caller, &copy, &service, &choice).await?
        }
    };
    Ok(ActionReceipt {
        deployment: Some(applied.deployment),
        revision: Some(applied.revision),
    })
}

async fn prepare(
    plane: &dyn ControlPlane,
    executor: &impl Offload,
    caller: &Caller,
    action: &PlannedAction,
) -> Result<(ActionDraft, ShownState), Error> {
    let state = plane.state(true).await?;

    let (mut draft, subject) = match action {
        PlannedAction::OnDeployment { deployment, change } => {
            caller.require(&state, change.role(), Some(deployment))?;
            let draft = draft::on_deployment(plane, &state, caller, deployment, change).await?;
            (draft, ShownSubject::Deployment(deployment.clone()))
        }
        PlannedAction::Drain { node, drain } => {
            caller.require(&state, Role::Admin, None)?;
            let (state, name, is_wanted) = (state.clone(), node.clone(), *drain);
            let draft = executor.offload(move || draft::drain(&state, &name, is_wanted));
            (draft.await?, ShownSubject::Node(node.clone()))
        }
    };

    let shown = ShownState::of(&state, subject);
    draft.seal(&shown);
    Ok((draft, shown))
}

fn receipt(outcome: Outcome) -> ActionReceipt {
    match outcome {
        Outcome::Revision {
            deployment,
            revision,
            ..
        } => ActionReceipt {
            deployment: Some(deployment),
            revision: Some(revision),
        },
        _ => ActionReceipt::default(),
    }
}
