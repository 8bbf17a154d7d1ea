//! Recognizes files of another project that has the same name, as two folders named `app` do.
//!
//! No key identifies a project, so this compares what a deploy has anyway: its repository, its
//! compose name, its services and its domains.

use std::collections::BTreeSet;

use serde_json::Value;

use super::loss::{ForeignSign, Loss, check_accepted};
use crate::cluster::deployment::Deployment;
use crate::error::Error;
use crate::id::{DeploymentName, ServiceName};
use crate::images::reference::Reference;
use crate::manifest::Bundle;
use crate::manifest::annotations::SourceCommit;
use crate::manifest::bundle::AcceptedLosses;
use crate::manifest::document::parsed;
use crate::manifest::redact::REDACTED;
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::manifest::starter::{deployment_name, is_trial_domain};

/// Checks that a project without a `jaco.yaml` may take the name of an existing deployment. A
/// pipeline that generates the file in every run passes, since its repository is the same.
///
/// # Errors
///
/// `loss_not_accepted`.
pub fn check_new_project(
    deployment: &DeploymentName,
    running: Option<&SourceCommit>,
    own: Option<&SourceCommit>,
    accepted: &AcceptedLosses,
) -> Result<(), Error> {
    let commits = running.zip(own);
    if commits.is_some_and(|(running, own)| is_same_repository(running, own) == Some(true)) {
        return Ok(());
    }

    check_accepted(
        accepted,
        &[Loss::Project {
            deployment: deployment.clone(),
            sign: ForeignSign::NewProject,
        }],
    )
}

/// Checks that a generated `jaco.yaml` has every setting of the `running` one. A checkout lacks the
/// file if its author has edited it, for example to protect a route, and has not committed it.
///
/// # Errors
///
/// `loss_not_accepted`.
pub fn check_generated_settings(
    deployment: &DeploymentName,
    running: &str,
    generated: &str,
    accepted: &AcceptedLosses,
) -> Result<(), Error> {
    let mut running = parsed(running);
    if let Some(keys) = running.as_object_mut() {
        keys.remove("folder");
    }
    if includes(&parsed(generated), &running) {
        return Ok(());
    }

    check_accepted(
        accepted,
        &[Loss::Settings {
            deployment: deployment.clone(),
        }],
    )
}

fn includes(new: &Value, old: &Value) -> bool {
    match old {
        Value::Object(keys) => {
            // A trial domain, and with it `tls`, can differ between two runs.
            let is_trial = old["domain"].as_str().is_some_and(is_trial_domain);
            keys.iter()
                .filter(|(key, _)| !is_trial || !["domain", "tls"].contains(&key.as_str()))
                .all(|(key, value)| includes(&new[key], value))
        }
        Value::Array(items) => new.as_array().is_some_and(|new| {
            let has_item = |item: &Value| new.iter().any(|own| includes(own, item));
            items.is_empty() == new.is_empty() && items.iter().all(has_item)
        }),
        _ => new == old || old == REDACTED && !new.is_null(),
    }
}

/// Checks that `COMPOSE_PROJECT_NAME` selects the deployment of the folder. Under docker compose,
/// another `name` would select a second project. `running` is the name in the deployed files.
///
/// # Errors
///
/// `validation_failed`.
pub fn check_project_name(
    deployment: &str,
    running: Option<&str>,
    name: &str,
) -> Result<(), Error> {
    if deployment_name(name).is_some_and(|name| name == deployment)
        || running.is_some_and(|running| running.eq_ignore_ascii_case(name))
    {
        return Ok(());
    }

    let message = format!(
        "COMPOSE_PROJECT_NAME selects another project than {deployment}, which jaco.yaml names; \
         unset it, or name the deployment in the command"
    );
    Err(Error::invalid("deployment", message))
}

pub(super) fn find(running: &Deployment, bundle: &Bundle, spec: &DeploymentSpec) -> Option<Loss> {
    // A preview comes from any fork, and has the name and the rules of its parent.
    if !spec.name.is_ordinary() {
        return None;
    }

    let sign = other_repository(running, bundle)
        .or_else(|| other_name(running, bundle))
        .or_else(|| other_content(running, bundle, spec))?;
    Some(Loss::Project {
        deployment: spec.name.clone(),
        sign,
    })
}

fn other_repository(running: &Deployment, bundle: &Bundle) -> Option<ForeignSign> {
    let old = running.revision().bundle.facts.commit.clone()?;
    let new = bundle.facts.commit.clone()?;

    let differs = is_same_repository(&old, &new) == Some(false) && !new.has_same_id(&old);
    old.repository
        .filter(|_| differs)
        .map(ForeignSign::Repository)
}

/// Compares the owner and the name, since SSH, HTTPS and a mirror reach a repository by different
/// hosts. Returns `None` if a commit has no remote.
fn is_same_repository(first: &SourceCommit, second: &SourceCommit) -> Option<bool> {
    let path = |commit: &SourceCommit| {
        let url = commit.repository.as_ref()?.to_lowercase();
        let url = url.trim_end_matches('/').trim_end_matches(".git");
        Some(Vec::from_iter(
            url.rsplit(['/', ':']).take(2).map(str::to_owned),
        ))
    };

    Some(path(first)? == path(second)?)
}

/// Under docker compose, another name starts a second project, such as staging.
fn other_name(running: &Deployment, bundle: &Bundle) -> Option<ForeignSign> {
    let name = bundle.project_name()?;
    let is_own = deployment_name(&name).is_some_and(|name| name == running.name.as_str());

    (!is_own && running.revision().bundle.project_name().as_ref() != Some(&name))
        .then_some(ForeignSign::Name(name))
}

fn other_content(
    running: &Deployment,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Option<ForeignSign> {
    let old = running.spec();
    let old_domains = domains(old);
    if !old_domains.is_disjoint(&domains(spec)) {
        return None;
    }

    let programs: BTreeSet<String> = spec.services.values().map(program).collect();
    let is_off = |name: &ServiceName| bundle.inactive.contains(name.as_str());
    let runs = |(name, service): (&ServiceName, &ServiceSpec)| {
        is_off(name) || programs.contains(&program(service))
    };

    let mut services = old.services.iter();
    if !services.any(|service| runs(service) || spec.services.contains_key(service.0)) {
        return Some(ForeignSign::Services);
    }

    let (name, _) = old.services.iter().find(|service| !runs(*service))?;
    (!old_domains.is_empty()).then(|| ForeignSign::DomainsAndService(name.clone()))
}

/// Returns the name of a service's image, without its version.
fn program(service: &ServiceSpec) -> String {
    Reference::parse(&service.container.image).repository
}

/// Returns the domains, except trial domains, which can differ between two runs of a command.
fn domains(spec: &DeploymentSpec) -> BTreeSet<&str> {
    spec.routes
        .iter()
        .map(|route| route.domain.as_str())
        .filter(|domain| !is_trial_domain(domain))
        .collect()
}
