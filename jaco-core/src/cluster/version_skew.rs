//! Decides which commands are refused while members run different versions.
//!
//! [`Command::is_optional_record`] lists the audit records that are skipped instead.

use serde_json::Value;

use super::command::Command;
use super::extension_command::ExtensionCommand;
use super::format::FORMAT_2_SINCE;
use super::state::ClusterState;
use super::update_action::UpdateAction;
use super::variables;
use super::voter_label::VOTER_LABEL;
use crate::access::{Author, Rights, entry};
use crate::error::{Error, ErrorCode};
use crate::id::is_address;
use crate::manifest::spec::{DeploymentSpec, ServiceKind, ServiceSpec};
use crate::release::Version;

/// Checks that no member, up or down, is older than the version that a command needs.
///
/// # Errors
///
/// `validation_failed`, with that version and the members that lack it.
pub(crate) fn check_members(state: &ClusterState, command: &Command) -> Result<(), Error> {
    let Some((feature, needed)) = required_version(state, command) else {
        return Ok(());
    };
    check_version(state, feature, needed)?;
    check_format(state, command)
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

/// Rejects a command that works only in format 2 while the version of a member is unknown.
fn check_format(state: &ClusterState, command: &Command) -> Result<(), Error> {
    let Some(feature) = format_2_feature(command).filter(|_| !state.supports_format_2()) else {
        return Ok(());
    };

    let message = format!(
        "{feature} needs JACO {FORMAT_2_SINCE} on every node, but a node has not reported its \
         version yet; see `jaco node list`"
    );
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "version"))
}

fn format_2_feature(command: &Command) -> Option<&'static str> {
    match command.plain() {
        Command::Apply { bundle, .. } if bundle.has_expected_revision() => Some("`--if-revision`"),
        Command::FileSet { name, .. } if variables::is_reserved(name) => Some("`jaco env`"),
        Command::Apply { spec, .. } if spec.name.is_preview() => Some("a preview"),
        Command::TokenIssue { rights, .. } => {
            let mut entries = rights.deployments.iter().flatten();
            entries
                .find_map(Rights::previewed_by)
                .map(|_| "`--previews-of`")
        }
        _ if ExtensionCommand::of(command).is_some() => Some("this command"),
        Command::Apply { spec, .. } => spec.services.values().find_map(stage_key),
        _ => UpdateAction::of(command).map(|_| "this command"),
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

/// Returns the feature of a command that earlier versions lack, and the first version that has it.
fn required_version(state: &ClusterState, command: &Command) -> Option<(&'static str, Version)> {
    if let Some(feature) = format_2_feature(command) {
        return Some((feature, FORMAT_2_SINCE));
    }

    let feature = match command.plain() {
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
    Some((feature, FORMAT_2_SINCE))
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
    match (
        serde_json::to_value((author, command)),
        serde_json::from_slice(sent),
    ) {
        (Ok(read), Ok(sent)) if has_all(&read, &sent) => Ok(()),
        _ => Err(entry::newer_than_leader()),
    }
}

/// Returns true if `read` contains all of `sent`. It may have additional fields with defaults.
fn has_all(read: &Value, sent: &Value) -> bool {
    match (read, sent) {
        (Value::Object(read), Value::Object(sent)) => sent
            .iter()
            .all(|(key, sent)| read.get(key).is_some_and(|read| has_all(read, sent))),
        (Value::Array(read), Value::Array(sent)) => {
            read.len() == sent.len()
                && read
                    .iter()
                    .zip(sent)
                    .all(|(read, sent)| has_all(read, sent))
        }
        (read, sent) => read == sent,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::id::{DeploymentName, NodeName};

    #[test]
    fn dropped_field_is_detected() {
        let read = json!({"image": "web", "ports": [{"from": 80}], "new_default": 0});
        let same = json!({"image": "web", "ports": [{"from": 80}]});
        let newer = json!({"image": "web", "ports": [{"from": 80, "to": 90}]});
        assert!(has_all(&read, &same));
        assert!(!has_all(&read, &newer));
    }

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
