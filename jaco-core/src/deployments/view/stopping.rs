//! The decisions of `jaco stop` and `jaco start`, which scale services to zero and back.

use std::collections::BTreeSet;

use serde_json::Value;

use super::deployment::DeploymentDetail;
use crate::cluster::deployment::ReplicaState;
use crate::deployments::rollouts::report::RolloutReport;
use crate::error::Error;
use crate::id::ServiceName;
use crate::status::overview::{ServiceProgress, Status};

/// Returns the services to scale to zero, dependents first: `only` that one, or all that run.
///
/// # Errors
///
/// `validation_failed` if one has a canary. The cluster would refuse it after stopping the others.
pub fn services_to_stop(
    deployment: &DeploymentDetail,
    status: &Status,
    update: &RolloutReport,
    only: Option<&ServiceName>,
) -> Result<Vec<ServiceName>, Error> {
    let selected = start_order(deployment)
        .into_iter()
        .filter(|row| only.is_none_or(|name| *name == row.service));
    let running = selected.rev().filter(|row| {
        has_next_run(status, &row.service) || row.wanted > 0 && !has_completed(status, &row.service)
    });
    let services: Vec<ServiceName> = running.map(|row| row.service.clone()).collect();

    let mut rollouts = update.services.iter();
    let Some(held) = rollouts.find(|row| row.canary.is_some() && services.contains(&row.service))
    else {
        return Ok(services);
    };

    let message = format!(
        "{} has a canary; run `jaco rollout promote` or `jaco rollout abort` first",
        held.service
    );
    Err(Error::invalid("service", message))
}

/// Returns the services to scale up again, dependencies first: `only` that one and those that it
/// needs, or all at zero.
pub fn services_to_start<'a>(
    deployment: &'a DeploymentDetail,
    status: &Status,
    only: Option<&ServiceName>,
) -> Vec<&'a ServiceName> {
    let is_manual = |service: &ServiceName| {
        !deployment.compose["services"][service.as_str()]["triggers"].is_null()
            && status.schedules.iter().all(|job| job.service != *service)
    };

    let mut needed = BTreeSet::from_iter(only.map(ServiceName::as_str));
    let order = start_order(deployment);
    for row in order.iter().rev() {
        if needed.contains(row.service.as_str()) {
            needed.extend(dependencies(&deployment.compose, &row.service));
        }
    }

    order
        .into_iter()
        .filter(|row| only.is_none() || needed.contains(row.service.as_str()))
        .filter(|row| row.wanted == 0 && !has_next_run(status, &row.service))
        .filter(|row| !is_manual(&row.service))
        .map(|row| &row.service)
        .collect()
}

fn has_next_run(status: &Status, service: &ServiceName) -> bool {
    status
        .schedules
        .iter()
        .any(|job| job.service == *service && job.next_run_at.is_some())
}

/// Returns the services, each after those that it depends on.
pub fn start_order(deployment: &DeploymentDetail) -> Vec<&ServiceProgress> {
    let mut waiting: Vec<&ServiceProgress> = deployment.services.iter().collect();
    let mut ordered = Vec::new();

    while !waiting.is_empty() {
        let names: BTreeSet<&str> = waiting.iter().map(|row| row.service.as_str()).collect();
        let is_free = |row: &&ServiceProgress| {
            let needed = dependencies(&deployment.compose, &row.service);
            !needed.iter().any(|name| names.contains(name))
        };

        let next = waiting.iter().position(is_free).unwrap_or_default();
        ordered.push(waiting.remove(next));
    }

    ordered
}

/// Returns true if all replicas of the service have completed. Scaling such a job to zero and back
/// would run it again.
pub fn has_completed(status: &Status, service: &ServiceName) -> bool {
    let mut replicas = status
        .replicas
        .iter()
        .filter(|row| row.service == *service && !row.one_off)
        .peekable();

    replicas.peek().is_some() && replicas.all(|row| row.state == ReplicaState::Completed)
}

/// Returns the number of replicas that `jaco.yaml` or the compose file sets.
pub fn declared_replicas(jaco: &Value, compose: &Value, service: &ServiceName) -> u32 {
    let mut entries = jaco["services"].as_array().into_iter().flatten();
    let entry = entries.find(|entry| entry["name"] == service.as_str());
    let composed = &compose["services"][service.as_str()];

    // An interpolated number is a string.
    let number = |value: &Value| match value {
        Value::String(text) => text.parse().ok(),
        other => u32::try_from(other.as_u64()?).ok(),
    };
    entry
        .and_then(|entry| number(&entry["replicas"]))
        .or_else(|| number(&composed["deploy"]["replicas"]))
        .or_else(|| number(&composed["scale"]))
        .unwrap_or(1)
}

fn dependencies<'a>(compose: &'a Value, service: &ServiceName) -> Vec<&'a str> {
    match &compose["services"][service.as_str()]["depends_on"] {
        Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
        Value::Object(conditions) => conditions.keys().map(String::as_str).collect(),
        _ => Vec::new(),
    }
}
