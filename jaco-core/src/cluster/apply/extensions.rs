//! Dispatches the commands that involve [extension records](crate::cluster::extension_record).

use std::sync::Arc;

use super::events::record_setting;
use super::{console_logins, deploy, previews, sources};
use crate::access::entry::EntryCaller;
use crate::cluster::command::{Applied, Command, Outcome};
use crate::cluster::exposure::{API_DEPLOYMENT, ApiExposure};
use crate::cluster::extension_command::ExtensionCommand;
use crate::cluster::extension_record::{ExtensionRecord, HistorySetting};
use crate::cluster::sources::identity;
use crate::cluster::state::ClusterState;
use crate::id::DeploymentName;
use crate::manifest::Bundle;

/// Runs a command, or returns `None` if it is an ordinary one.
pub(super) fn run(
    state: &mut ClusterState,
    caller: &EntryCaller,
    command: &Command,
) -> Option<Applied> {
    Some(match command {
        Command::Apply { bundle, spec, .. } if spec.name.is_preview() => {
            previews::apply(state, caller, bundle, spec)
        }
        Command::Apply { bundle, spec, .. } if caller.identity == identity(&spec.name) => {
            sources::apply(state, caller, bundle, spec)
        }
        Command::Delete { deployment } if deployment.is_preview() => {
            previews::close(state, &caller.identity, deployment)
        }
        Command::Delete { deployment } => {
            sources::after_delete(state, deployment);
            deploy::delete(state, &caller.identity, deployment)
        }
        _ => {
            let (name, command) = ExtensionCommand::of(command)?;
            run_decoded(state, caller, name, command)
        }
    })
}

fn run_decoded(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &DeploymentName,
    command: ExtensionCommand,
) -> Applied {
    let by = &caller.identity;

    match command {
        ExtensionCommand::ExpirePreviews => previews::expire(state),
        ExtensionCommand::AddSource { source, credential } => {
            sources::add(state, by, name, *source, credential)
        }
        ExtensionCommand::SteerSource(action) => sources::steer(state, by, name, action),
        ExtensionCommand::SourcePolled { step, outcome } => {
            sources::record_poll(state, name, step, outcome)
        }
        ExtensionCommand::Expose(exposure) => expose(state, caller, exposure),
        ExtensionCommand::IssueLink { hash, person, role } => {
            console_logins::issue_link(state, caller, &hash, person.as_deref(), role)
        }
        ExtensionCommand::LogIn {
            proof,
            cookie_hash,
            session,
        } => console_logins::log_in(state, proof, &cookie_hash, session),
        ExtensionCommand::LogOut { cookie_hash } => {
            console_logins::end(state, &cookie_hash);
            Ok(Outcome::Done)
        }
        ExtensionCommand::KeepHistory(is_on) => {
            if is_on {
                HistorySetting.store(state, "");
            } else {
                HistorySetting::remove(state, "");
            }
            record_setting(state, by, None, "history", &is_on);
            Ok(Outcome::Done)
        }
    }
}

/// Replaces the settings of the exposed API. Any change ends all sessions of the console, since it
/// may take a group's access away.
fn expose(
    state: &mut ClusterState,
    caller: &EntryCaller,
    exposure: Option<ApiExposure>,
) -> Applied {
    if ApiExposure::of(state) != exposure {
        console_logins::end_where(state, |_| true);
        record_setting(
            state,
            &caller.identity,
            None,
            "api",
            &serde_json::json!(exposure),
        );
    } else if exposure.is_none() {
        return Ok(Outcome::Done);
    }

    let Some(exposure) = exposure else {
        ApiExposure::remove(state, "");
        return deploy::delete(
            state,
            &caller.identity,
            &DeploymentName::new(API_DEPLOYMENT),
        );
    };
    let spec = Arc::new(exposure.deployment(state)?);
    let bundle = Arc::new(Bundle {
        jaco: "# Managed by `jaco api expose`.\n".to_owned(),
        compose: "{}".to_owned(),
        ..Bundle::default()
    });

    exposure.store(state, "");
    deploy::apply(state, caller, &bundle, &spec)
}
