//! Decides which commands are refused while members run different versions.
//!
//! [`Command::is_optional_record`] lists the audit records that are skipped instead.

use super::command::Command;
use super::format::{FORMAT_2_SINCE, FORMAT_3_SINCE};
use super::node::NodeCondition;
use super::operation::Operation;
use super::state::ClusterState;
use super::voter_label::VOTER_LABEL;
use crate::access::{Author, TokenScope, entry};
use crate::codec::payload::is_complete;
use crate::error::{Error, ErrorCode};
use crate::id::is_address;
use crate::manifest::spec::{DeploymentSpec, ServiceKind, ServiceSpec};
use crate::release::Version;

/// Returns true unless a node that has just joined is about to report its version. Until then, it
/// counts as an old node, so a deploy would get the rules of an older format.
pub fn has_first_reports(state: &ClusterState) -> bool {
    state.has_format_3()
        || state
            .nodes
            .values()
            .all(|node| node.report.is_some() || node.condition == NodeCondition::Unreachable)
}

/// Checks that no member, up or down, is older than the version that a command needs.
///
/// # Errors
///
/// `validation_failed`, with that version and the members that lack it.
pub(crate) fn check_members(state: &ClusterState, operation: &Operation<'_>) -> Result<(), Error> {
    if let Some((feature, needed)) = replicated_feature(operation) {
        check_version(state, feature, needed)?;
        return check_reported(state, feature, needed);
    }

    match operation {
        Operation::Basic(command) if let Some(feature) = newer_feature(state, command) => {
            check_format_2(state, feature)
        }
        _ => Ok(()),
    }
}

/// Checks that every member has a feature of version 0.2.
pub(crate) fn check_format_2(state: &ClusterState, feature: &str) -> Result<(), Error> {
    check_version(state, feature, FORMAT_2_SINCE)
}

fn check_version(state: &ClusterState, feature: &str, needed: Version) -> Result<(), Error> {
    let older = state.member_versions().filter_map(|(name, version)| {
        let version = version.filter(|version| *version < needed)?;
        Some(format!("{name} runs {version}"))
    });
    let older: Vec<String> = older.collect();
    if older.is_empty() {
        return Ok(());
    }

    let message = format!(
        "{feature} needs JACO {needed} on every node, but {}; run `jaco cluster upgrade` first",
        older.join(", ")
    );
    Err(Error::new(ErrorCode::ValidationFailed, message)
        .with("field", "version")
        .with("required_version", needed))
}

/// Rejects a feature while the version of a member is unknown, unless the format proves it.
fn check_reported(state: &ClusterState, feature: &str, needed: Version) -> Result<(), Error> {
    if state.format_since() >= Some(needed) || state.has_only_members_since(needed) {
        return Ok(());
    }

    let message = format!(
        "{feature} needs JACO {needed} on every node, but a node has not reported its \
         version yet; see `jaco node list`"
    );
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "version"))
}

/// Returns a feature that older members would apply differently, and the first version that has it.
fn replicated_feature(operation: &Operation<'_>) -> Option<(&'static str, Version)> {
    match operation {
        Operation::Basic(Command::Apply { spec, .. })
            if let Some(key) = spec.services.values().find_map(format_3_key) =>
        {
            Some((key, FORMAT_3_SINCE))
        }
        Operation::Basic(Command::Apply { spec, .. }) if has_scrub_from(spec) => {
            Some(("`scrub_from`", FORMAT_3_SINCE))
        }
        Operation::Basic(Command::Apply { spec, .. }) if has_client_headers(spec) => {
            Some(("`client_headers`", FORMAT_3_SINCE))
        }
        Operation::Basic(command) => Some((format_2_feature(command)?, FORMAT_2_SINCE)),
        Operation::SetVariables { .. } => Some(("`jaco env`", operation.since()?)),
        _ => Some(("this command", operation.since()?)),
    }
}

fn format_3_key(service: &ServiceSpec) -> Option<&'static str> {
    let extras = service.extras();
    let has_step_keys = extras.pre_start.iter().any(|step| step.container.is_some());
    let keys = [
        ("`hook_timeout`", extras.hook_timeout.is_some()),
        ("`mode: host`", !extras.host_ports.is_empty()),
        ("port 53", service.ports.iter().any(|port| port.host == 53)),
        ("an alias in `links`", !extras.links.is_empty()),
        ("`jobs`", extras.triggers.is_some()),
        ("a container key in `pre_start`", has_step_keys),
    ];

    keys.into_iter()
        .find_map(|(key, is_used)| is_used.then_some(key))
}

fn has_scrub_from(spec: &DeploymentSpec) -> bool {
    spec.preview_policy()
        .is_some_and(|policy| policy.data.values().any(|data| data.scrub_from.is_some()))
}

fn has_client_headers(spec: &DeploymentSpec) -> bool {
    spec.routes
        .iter()
        .any(|route| !route.rules.auth_client_headers.is_empty())
}

fn format_2_feature(command: &Command) -> Option<&'static str> {
    match command {
        Command::Apply { bundle, .. } if bundle.has_expected_revision() => Some("`--if-revision`"),
        Command::Apply { spec, .. } if spec.name.is_preview() => Some("a preview"),
        Command::Apply { spec, .. } => spec.services.values().find_map(stage_key),
        Command::TokenIssue { rights, .. } => rights
            .scopes()
            .any(|scope| matches!(scope, TokenScope::PreviewsOf(_)))
            .then_some("`--previews-of`"),
        _ => None,
    }
}

/// Returns the first key that adds a stage to the updates of a service, or starts them.
fn stage_key(service: &ServiceSpec) -> Option<&'static str> {
    let extras = service.extras();
    let keys = [
        ("`pre_start`", !extras.pre_start.is_empty()),
        ("`verify`", !extras.verify.is_empty()),
        ("`rollout.canary`", extras.rollout.canary.is_some()),
        ("`backup.on_update`", extras.backup_on_update),
        ("`update`", extras.image_update.is_some()),
        ("`previews`", extras.previews.is_some()),
    ];

    keys.into_iter()
        .find_map(|(key, is_set)| is_set.then_some(key))
}

/// Returns any other feature of a command that version 0.1 lacks.
fn newer_feature(state: &ClusterState, command: &Command) -> Option<&'static str> {
    let feature = match command {
        Command::Apply { spec, .. } => newer_key(spec)?,
        Command::TokenIssue { rights, .. } => rights.domains().next().map(|_| "`--domain`")?,
        Command::Restart {
            deployment,
            service: Some(service),
        } => {
            let spec = state.deployments.get(deployment)?.spec();
            let is_job = spec.services.get(service)?.kind == ServiceKind::Job;
            is_job.then_some("restarting a job")?
        }
        Command::NodeLabel { set, .. } if set.contains_key(VOTER_LABEL) => "the label `jaco.voter`",
        _ => return None,
    };
    Some(feature)
}

/// Returns the first setting of a deployment that JACO 0.1 lacks.
fn newer_key(spec: &DeploymentSpec) -> Option<&'static str> {
    let of_services = spec.services.values().filter_map(|service| {
        let extras = service.extras();
        let group = extras.group.map(|_| "`group`");
        let timeout = (!extras.backup_timeouts.is_empty()).then_some("`backup.timeout`");

        group
            .or(extras.shares_volumes.then_some("`volumes: shared`"))
            .or(timeout)
    });
    let of_routes = spec.routes.iter().filter_map(|route| {
        let address = is_address(route.domain.as_str()).then_some("a route for an IP address");
        route.rules.newer_key().or(address)
    });

    of_services.chain(of_routes).next()
}

/// Returns true if a leader must reject this author's commands unless it fully supports them.
///
/// An operator's command must not take effect in part. A member's report can lose new fields, and
/// the member retries a report that the leader cannot decode.
pub fn needs_full_support(author: &Author) -> bool {
    !matches!(author, Author::Member(_))
}

/// Checks that decoding dropped no field of `sent`, the JSON of a forwarded `(author, command)`.
///
/// # Errors
/// [`entry::newer_than_leader`].
pub fn check_decoded(sent: &[u8], author: &Author, command: &Command) -> Result<(), Error> {
    if !needs_full_support(author) {
        return Ok(());
    }

    if is_complete(&(author, command), sent) && Operation::proposed(command).is_ok() {
        Ok(())
    } else {
        Err(entry::newer_than_leader())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::id::{DeploymentName, NodeName};

    #[test]
    fn unknown_field_is_rejected_unless_sent_by_member() {
        let command = Command::Delete {
            deployment: DeploymentName::new("shop"),
        };
        for (author, expected) in [
            (
                Author::Token("hash".to_owned()),
                Err(entry::newer_than_leader()),
            ),
            (Author::Member(NodeName::new("n1")), Ok(())),
        ] {
            let same = json!([author, command]).to_string();
            assert_eq!(check_decoded(same.as_bytes(), &author, &command), Ok(()));
            let newer = same.replace(r#""shop""#, r#""shop","added_later":true"#);
            assert_eq!(check_decoded(newer.as_bytes(), &author, &command), expected);
        }
    }
}
