//! Converts deployments, whose bundles and labels held the records that now are fields.

use serde_json::{Error, Map, Value, json};

use super::{UpgradeError, each, take, unwrap_text};
use crate::v3::cluster::deployment::Deployment;
use crate::v3::codec::messages::{HOST_RESTARTED, NEVER_HEALTHY};
use crate::v3::codec::names::EXTRAS_LABEL;

pub(super) fn convert(old: &Deployment) -> Result<Value, UpgradeError> {
    let mut new = serde_json::to_value(old)?;

    for (number, release) in old.releases() {
        let stored = &old.revisions[&number];
        if stored.check_records().is_err() {
            let place = format!("revision {number} of {}", old.name);
            return Err(UpgradeError::UnreadableRecord(place));
        }

        let revision = &mut new["revisions"][number.to_string()];
        revision["release"] = json!(release);
        revision["update"] = json!(stored.update());
        revision["tags"] = json!(stored.tag_records());
        convert_bundle(&mut revision["bundle"])?;
        convert_spec(&mut revision["spec"])?;
    }
    for run in each(new.get_mut("one_offs")) {
        convert_service(&mut run["spec"])?;
    }

    for replica in each(new.get_mut("replicas")) {
        if let Some(cause) = replica.pointer_mut("/observed/cause") {
            match cause["message"].as_str() {
                Some(NEVER_HEALTHY) => cause["kind"] = json!("never_healthy"),
                Some(HOST_RESTARTED) => cause["kind"] = json!("host_restarted"),
                _ => {}
            }
        }
    }
    for (name, rollout) in &old.rollouts {
        if let Some(culprit) = rollout
            .cause
            .as_ref()
            .and_then(|cause| old.failed_service(cause))
        {
            new["rollouts"][name.as_str()]["cause"]["details"]["service"] = json!(culprit);
        }
    }
    for (index, run) in old.failed_runs.iter().enumerate() {
        if run.check_output().is_some() {
            new["failed_runs"][index]["lines"][run.lines.len() - 1]["is_check"] = json!(true);
        }
    }
    Ok(new)
}

/// Moves the reserved entries of a bundle's `variables` to its facts. An unknown one makes the
/// bundle undecodable, so that no condition is ignored.
pub(super) fn convert_bundle(bundle: &mut Value) -> Result<(), Error> {
    let mut facts = Map::new();
    if bundle.get("facts").is_none() {
        facts.insert("skips_unlisted_env_file".to_owned(), true.into());
    }

    let Some(variables) = bundle.get_mut("variables").and_then(Value::as_object_mut) else {
        return Ok(());
    };
    for (key, text) in std::mem::take(variables) {
        let fact = match key.strip_prefix("jaco=") {
            None => {
                variables.insert(key, text);
                continue;
            }
            // The revision has these now, and a client was never allowed to set them.
            Some("update" | "tags" | "release" | "preview" | "source") => continue,
            Some("placeholders") => "has_placeholders".to_owned(),
            Some("reopen") => "reopens".to_owned(),
            Some(name) => name.replace('-', "_"),
        };
        facts.insert(fact, unwrap_text(&text)?);
    }

    if !facts.is_empty() {
        bundle["facts"] = facts.into();
    }
    Ok(())
}

fn convert_spec(spec: &mut Value) -> Result<(), Error> {
    let mut previews = None;
    for service in each(spec.get_mut("services")) {
        previews = previews.or(convert_service(service)?);
    }

    spec["previews"] = json!(previews);
    Ok(())
}

/// Returns the deployment's rules for previews, which its first service had.
fn convert_service(service: &mut Value) -> Result<Option<Value>, Error> {
    let Some(label) = take(service.pointer_mut("/container/labels"), EXTRAS_LABEL) else {
        return Ok(None);
    };

    let mut settings: Map<String, Value> = serde_json::from_value(unwrap_text(&label)?)?;
    let previews = settings.remove("previews");
    for (key, value) in settings {
        service[key] = value;
    }
    Ok(previews)
}
