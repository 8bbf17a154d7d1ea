//! Starts and ends the maintenance of a deployment's routes.

use std::sync::Arc;
use std::time::Duration;

use super::deploy::live;
use super::source_drift;
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::deployment::Maintenance;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity};

/// Maximum length of the message, in bytes.
const MAX_MESSAGE: usize = 1_000;
/// Maximum time for which a request is held. Clients give up long before.
const MAX_HOLD: Duration = Duration::from_secs(600);

pub(crate) fn set(
    state: &mut ClusterState,
    identity: &Identity,
    name: &DeploymentName,
    maintenance: Option<&Maintenance>,
) -> Applied {
    let mut deployment = Arc::clone(live(state, name)?);
    if let Some(maintenance) = maintenance {
        check(maintenance, !deployment.spec().routes.is_empty())?;
    }
    if deployment.maintenance.as_ref() != maintenance {
        Arc::make_mut(&mut deployment).maintenance = maintenance.cloned();
        state.deployments.insert(name.clone(), deployment);
        let on = maintenance.is_some();
        if on {
            source_drift::cancel_poll(state, name);
        }

        let kind = EventType::Maintenance;
        record(state, identity, kind, &[("deployment", name), ("on", &on)]);
    }
    Ok(Outcome::Done)
}

fn check(maintenance: &Maintenance, has_routes: bool) -> Result<(), Error> {
    let invalid = |field: &str, message: &str| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    if !has_routes {
        let message = "the deployment has no routes, and maintenance affects only routes";
        return invalid("deployment", message);
    }
    if maintenance.message.len() > MAX_MESSAGE {
        let message = format!("the message must have at most {MAX_MESSAGE} bytes");
        return invalid("message", &message);
    }
    if maintenance.hold.is_some_and(|hold| hold > MAX_HOLD) {
        return invalid("hold", "requests can be held for at most 10m");
    }
    Ok(())
}
