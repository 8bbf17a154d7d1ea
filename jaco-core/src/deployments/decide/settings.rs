//! Changes the settings of the cluster: the exposed API, and the history of usage.

use std::sync::Arc;

use serde_json::json;

use super::deploy;
use crate::access::decide::console_logins;
use crate::access::decide::events::record;
use crate::access::entry::EntryCaller;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::exposure::ApiExposure;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::{DeploymentName, Identity, IdentityKind};
use crate::manifest::Bundle;

/// Replaces the settings of the exposed API. Any change ends all sessions of the console, since it
/// may take a group's access away.
pub(crate) fn expose(
    state: &mut ClusterState,
    caller: &EntryCaller,
    exposure: &ApiExposure,
) -> Applied {
    check_allow_is_kept(state, exposure)?;
    check_provider_is_kept(state, exposure)?;
    check_groups(exposure)?;

    if state.exposure.as_ref() != Some(exposure) {
        let value = json!(exposure.without_secret());
        console_logins::end_where(state, |_| true);
        record(
            state,
            &caller.identity,
            EventType::ApiExpose,
            &[("value", &value)],
        );
    }

    let spec = Arc::new(exposure.deployment(state)?);
    let bundle = Arc::new(Bundle {
        jaco: "# Managed by `jaco api expose`.\n".to_owned(),
        compose: "{}".to_owned(),
        ..Bundle::default()
    });

    state.exposure = Some(exposure.clone());
    deploy::apply(state, caller, &bundle, &spec)
}

pub(crate) fn hide(state: &mut ClusterState, by: &Identity) -> Applied {
    if state.exposure.take().is_none() {
        return Ok(Outcome::Done);
    }

    console_logins::end_where(state, |_| true);
    record(state, by, EventType::ApiHide, &[]);

    deploy::delete(state, by, &DeploymentName::of_api())
}

pub(crate) fn keep_history(state: &mut ClusterState, by: &Identity, is_on: bool) -> Applied {
    state.keeps_usage = is_on;
    record(state, by, EventType::HistorySet, &[("value", &is_on)]);
    Ok(Outcome::Done)
}

/// Keeps an operator who changes another setting from opening the API to every address.
fn check_allow_is_kept(state: &ClusterState, new: &ApiExposure) -> Result<(), Error> {
    let current = state.exposure.clone().unwrap_or_default().allow;
    if current.is_empty() || !new.allow.is_empty() {
        return Ok(());
    }

    let message = format!(
        "the API admits only some addresses; repeat --allow {}, or admit all with --allow \
         0.0.0.0/0,::/0",
        current.join(",")
    );
    Err(Error::invalid("allow", message))
}

/// Keeps an operator who changes another setting from ending all sign-ins, and losing the secret.
fn check_provider_is_kept(state: &ClusterState, new: &ApiExposure) -> Result<(), Error> {
    let current = state.exposure.iter().find_map(|own| own.provider.as_ref());
    let Some(current) = current.filter(|_| new.provider.is_none() && new.sign_on.is_none()) else {
        return Ok(());
    };

    let message = format!(
        "people sign in at {}; repeat --oidc and its flags, which `jaco api status` shows, or \
         first run `jaco api hide`",
        current.issuer
    );
    Err(Error::invalid("oidc", message))
}

/// Rejects a group whose rights would come from a session or a git source.
fn check_groups(exposure: &ApiExposure) -> Result<(), Error> {
    let mut groups = exposure.grants();
    if groups.all(|(_, token)| token.kind() == IdentityKind::Direct) {
        return Ok(());
    }

    Err(Error::invalid(
        "sso",
        "each --group must name a token from `jaco token issue`",
    ))
}
