//! Changes the settings of the cluster: the exposed API, and the history of usage.

use std::sync::Arc;

use serde_json::json;

use super::events::record;
use super::{console_logins, deploy};
use crate::access::entry::EntryCaller;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::event_kind::EventKind;
use crate::cluster::exposure::ApiExposure;
use crate::cluster::state::ClusterState;
use crate::cluster::usage::HistorySetting;
use crate::id::{DeploymentName, Identity};
use crate::manifest::Bundle;

/// Replaces the settings of the exposed API. Any change ends all sessions of the console, since it
/// may take a group's access away.
pub(super) fn expose(
    state: &mut ClusterState,
    caller: &EntryCaller,
    exposure: &ApiExposure,
) -> Applied {
    if ApiExposure::of(state).as_ref() != Some(exposure) {
        let value = json!(exposure);
        console_logins::end_where(state, |_| true);
        record(
            state,
            &caller.identity,
            EventKind::ApiExpose,
            &[("value", &value)],
        );
    }

    let spec = Arc::new(exposure.deployment(state)?);
    let bundle = Arc::new(Bundle {
        jaco: "# Managed by `jaco api expose`.\n".to_owned(),
        compose: "{}".to_owned(),
        ..Bundle::default()
    });

    state.store_record("", exposure);
    deploy::apply(state, caller, &bundle, &spec)
}

pub(super) fn hide(state: &mut ClusterState, by: &Identity) -> Applied {
    let routes = DeploymentName::of_api();

    // The routes also exist without settings, if those are unreadable.
    let is_exposed = ApiExposure::of(state).is_some()
        || deploy::live(state, &routes).is_ok() && state.enter_format_3();
    if !is_exposed {
        return Ok(Outcome::Done);
    }

    console_logins::end_where(state, |_| true);
    record(state, by, EventKind::ApiHide, &[]);

    state.remove_record::<ApiExposure>("");
    deploy::delete(state, by, &routes)
}

pub(super) fn keep_history(state: &mut ClusterState, by: &Identity, is_on: bool) -> Applied {
    if is_on {
        state.store_record("", &HistorySetting);
    } else {
        state.remove_record::<HistorySetting>("");
    }

    record(state, by, EventKind::HistorySet, &[("value", &is_on)]);
    Ok(Outcome::Done)
}
