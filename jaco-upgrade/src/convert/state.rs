//! Converts a state of formats 1 to 3.

use jaco_core::cluster::state::STATE_FORMAT;
use serde_json::{Map, Value, json};

use super::{UpgradeError, deployments, each, records, take, unwrap_text, volumes};
use crate::v3::cluster::ClusterState;
use crate::v3::cluster::addresses::AddressKeeper;
use crate::v3::cluster::apply::migration::enter_format_2;
use crate::v3::cluster::audit::Event;
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::incident_kind::IncidentKind;
use crate::v3::codec::messages::{STANDBY_DAMAGED, host_problem};
use crate::v3::codec::names::{API_DEPLOYMENT, OPTIONS_LABEL};

pub(super) fn convert(old: &ClusterState) -> Result<Value, UpgradeError> {
    let mut old = old.clone();
    if !old.has_format_2() {
        enter_format_2(&mut old);
    }

    // These are converted below, and are most of the state.
    let audit = std::mem::take(&mut old.audit);
    let deployments = std::mem::take(&mut old.deployments);
    let mut new = serde_json::to_value(&old)?;

    new["format"] = json!(STATE_FORMAT);
    for (name, deployment) in &deployments {
        new["deployments"][name.as_str()] = deployments::convert(deployment)?;
    }

    let events = audit.iter().enumerate().map(|(position, event)| {
        let mut json = json!(event);
        json["type"] = json!(event.exact_kind().as_str());
        json["payload"] = payload(event);
        (position.to_string(), json)
    });
    new["audit"] = json!({ "events": Map::from_iter(events) });

    for written in each(new.get_mut("written")) {
        written["at"] = json!(old.clock);
    }
    for node in each(new.get_mut("nodes")) {
        for text in each(node.pointer_mut("/report/host")) {
            let (problem, advice) = host_problem(text.as_str().unwrap_or_default());
            *text = json!({ "problem": problem, "advice": advice });
        }
    }

    convert_subnets(&old, &mut new);
    convert_incidents(&old, &mut new);
    convert_copies(&mut new)?;
    records::convert(&old, &mut new)?;
    volumes::convert(&mut new)?;
    end_schedule(&mut new);
    Ok(new)
}

/// Drops the schedule of state archives. Without a store to replace it, `doctor` reports that.
fn end_schedule(new: &mut Value) {
    let schedule = take(Some(new), "backup_schedule").filter(|schedule| !schedule.is_null());

    if schedule.is_some() && new["volume_copies"]["store"].is_null() {
        new["store"]["is_read_only"] = json!(false);
        new["store"]["failure"] =
            json!("the scheduled exports of the state ended with the upgrade");
    }
}

/// Returns the payload without the marks that told an event's type, and with its deployment.
fn payload(event: &Event) -> Value {
    let is_of_variables = event.exact_kind() == EventKind::VariablesSet;
    let deployment = event.deployment();

    let details = event
        .details()
        .chain(deployment.iter().map(|name| ("deployment", name.as_str())));
    details
        .filter(|detail| match detail {
            ("exact_type", _) | ("deployment", API_DEPLOYMENT) => false,
            ("name", _) => !is_of_variables,
            _ => true,
        })
        .collect()
}

/// Separates the addresses that services keep from those of replicas.
fn convert_subnets(old: &ClusterState, new: &mut Value) {
    for (scope, subnet) in &old.subnets {
        let json = &mut new["subnets"][scope.to_string()];
        json["kept"] = json!({});

        for (last, holder) in &subnet.used {
            if let Some(AddressKeeper {
                deployment,
                service,
                node,
            }) = AddressKeeper::of(holder)
            {
                take(json.get_mut("used"), &last.to_string());
                json["kept"][last.to_string()] =
                    json!({ "deployment": deployment, "service": service, "node": node });
            }
        }
    }
}

fn convert_incidents(old: &ClusterState, new: &mut Value) {
    for (number, incident) in &old.notifications.incidents {
        let incidents = &mut new["notifications"]["incidents"];
        let topic = &incident.topic;

        match topic.exact() {
            // A state with an unreadable record does not convert, and a failover now takes a
            // newer backup.
            (IncidentKind::RecordUnreadable | IncidentKind::BackupNewer, _) => {
                take(Some(incidents), &number.to_string());
            }
            (kind, subject) => {
                incidents[number.to_string()]["topic"] = json!({
                    "kind": kind, "subject": subject, "node": topic.node, "rollout": topic.rollout,
                });
            }
        }
    }
}

fn convert_copies(new: &mut Value) -> Result<(), UpgradeError> {
    for records in each(new.pointer_mut("/volume_copies/records")) {
        for record in each(Some(records)) {
            for failure in each(record.get_mut("failures")) {
                failure["is_damage"] = json!(failure["reason"] == STANDBY_DAMAGED);
            }
        }
    }

    for transfer in each(new.pointer_mut("/volume_copies/transfers")) {
        let is_restore = transfer["kind"] == "restore";
        let mut options = json!({});
        let mut sources = json!({});

        for volume in each(transfer.get_mut("volumes")) {
            if let Some(label) =
                take(volume.get_mut("labels"), OPTIONS_LABEL).filter(|_| is_restore)
            {
                options = unwrap_text(&label)?;
                if let Some(Value::String(source)) = take(Some(&mut options), "source") {
                    sources[volume["engine_name"].as_str().unwrap_or_default()] = source.into();
                }
            }
        }
        transfer["options"] = options;
        transfer["sources"] = sources;
    }
    Ok(())
}
