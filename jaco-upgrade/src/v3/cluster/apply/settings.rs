use std::sync::Arc;

use serde_json::json;

use super::events::record;
use super::{console_logins, deploy};
use crate::v3::access::entry::EntryCaller;
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::exposure::ApiExposure;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::usage::HistorySetting;
use crate::v3::id::{DeploymentName, Identity};
use crate::v3::manifest::Bundle;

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
