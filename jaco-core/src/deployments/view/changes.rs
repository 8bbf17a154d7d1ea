//! The semantic differences in services, routes and ports that an apply makes.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::cluster::Outcome;
pub use crate::cluster::changes::{Change, ChangeAction};
use crate::error::Error;
use crate::manifest::spec::{DeploymentSpec, Placement, ServiceSpec};
use crate::notice::Notice;

/// The output of `jaco deploy`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppliedRevision {
    pub deployment: crate::id::DeploymentName,
    pub revision: u64,
    pub changed: bool,
    pub changes: Vec<Change>,
    /// Notices about the revision for the operator.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub converged: Option<bool>,
}

impl AppliedRevision {
    /// Builds the response to a command that creates a revision.
    ///
    /// # Errors
    ///
    /// `internal` if `outcome` comes from any other command.
    pub fn new(
        outcome: Outcome,
        changes: Vec<Change>,
        notices: Vec<Notice>,
    ) -> Result<Self, Error> {
        let Outcome::Revision {
            deployment,
            revision,
            changed,
        } = outcome
        else {
            return Err(Error::internal("a revision was expected"));
        };
        Ok(Self {
            deployment,
            revision,
            changed,
            changes,
            notices,
            converged: None,
        })
    }
}

/// Returns all differences: services, then routes, then ports, each sorted by name.
pub fn changes(old: Option<&DeploymentSpec>, new: &DeploymentSpec) -> Vec<Change> {
    let services = old.map(|old| &old.services);
    let mut found = compare(
        "service",
        &services.map(named_services).unwrap_or_default(),
        &named_services(&new.services),
    );
    let before = old.map(routes).unwrap_or_default();
    found.extend(compare("route", &before, &routes(new)));
    let before = old.map(ports).unwrap_or_default();
    found.extend(compare("port", &before, &ports(new)));
    let before = old.map(policies).unwrap_or_default();
    found.extend(compare("volume policy", &before, &policies(new)));
    let before = old.map(settings).unwrap_or_default();
    found.extend(compare("setting", &before, &settings(new)));
    found
}

type ItemsByName = BTreeMap<String, BTreeMap<String, Value>>;

fn compare(kind: &str, old: &ItemsByName, new: &ItemsByName) -> Vec<Change> {
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let change = |name: &String| {
        let number = |fields: &BTreeMap<String, Value>| fields.get("replicas")?.as_u64();
        let replicas = old.get(name).zip(new.get(name));
        let replicas = replicas.and_then(|(old, new)| Some([number(old)?, number(new)?]));
        let (action, keys) = match (old.get(name), new.get(name)) {
            (None, _) => (ChangeAction::Added, Vec::new()),
            (_, None) => (ChangeAction::Removed, Vec::new()),
            (Some(old), Some(new)) if old == new => return None,
            (Some(old), Some(new)) => (ChangeAction::Changed, differing(old, new)),
        };
        Some(Change {
            kind: kind.to_owned(),
            name: name.clone(),
            action,
            keys,
            replicas: replicas.filter(|[old, new]| old != new),
        })
    };
    names.into_iter().filter_map(change).collect()
}

fn differing(old: &BTreeMap<String, Value>, new: &BTreeMap<String, Value>) -> Vec<String> {
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let differs = |key: &str| old.get(key) != new.get(key);
    // Omit `digest` if the image changed too, since that implies it.
    let is_listed = |key: &&String| differs(key) && (key.as_str() != "digest" || !differs("image"));
    keys.into_iter().filter(is_listed).cloned().collect()
}

fn fields(value: &impl Serialize) -> BTreeMap<String, Value> {
    match serde_json::to_value(value) {
        Ok(Value::Object(fields)) => fields.into_iter().collect(),
        _ => BTreeMap::new(),
    }
}

fn named_services(services: &BTreeMap<crate::id::ServiceName, ServiceSpec>) -> ItemsByName {
    let flat = |service: &ServiceSpec| {
        let mut flat = fields(service);
        flat.extend(fields(&service.container));

        // A stop changes the stored placement of a global service, but not the declared one.
        if flat.remove("stopped_global").is_some() {
            flat.insert("placement".to_owned(), serde_json::json!(Placement::Global));
        }

        flat.remove("stopped_schedule");
        flat.insert("replicas".to_owned(), service.size().into());

        let labels = service.container.declared_labels();
        flat.insert("labels".to_owned(), serde_json::json!(labels));

        flat.insert(
            "pre_start".to_owned(),
            serde_json::json!(service.declared_steps()),
        );
        flat.remove("container");
        flat.remove("spec_hash");
        flat.remove("manifest_hash");
        flat.remove("ports");
        flat
    };
    services
        .iter()
        .map(|(name, service)| (name.to_string(), flat(service)))
        .collect()
}

fn settings(spec: &DeploymentSpec) -> ItemsByName {
    let previews = spec
        .previews
        .as_ref()
        .map(|policy| ("previews".to_owned(), fields(&policy)));

    previews.into_iter().collect()
}

fn routes(spec: &DeploymentSpec) -> ItemsByName {
    let named = spec.routes.iter().map(|route| {
        let mut fields = fields(route);
        // Name the key as `jaco.yaml` does.
        let uncompressed = fields.remove("uncompressed");
        fields.extend(uncompressed.map(|it| ("compress".to_owned(), it)));
        (format!("{}{}", route.domain, route.path), fields)
    });
    named.collect()
}

fn policies(spec: &DeploymentSpec) -> ItemsByName {
    let keys = spec.volumes.keys();
    keys.filter_map(|key| {
        let mut fields = fields(spec.policy(key)?);

        // These all come from the key `standby`.
        let parts = ["standby", "is_standby_implied", "is_synchronous"];
        let standby = Value::from_iter(parts.map(|part| fields.remove(part)));
        fields.insert("standby".to_owned(), standby);
        Some((key.clone(), fields))
    })
    .collect()
}

fn ports(spec: &DeploymentSpec) -> ItemsByName {
    let each = spec.services.iter().flat_map(|(name, service)| {
        service.ports.iter().map(move |port| {
            let mut fields = fields(port);
            fields.insert("service".to_owned(), Value::String(name.to_string()));
            (format!("{}/{}", port.host, port.protocol), fields)
        })
    });
    each.collect()
}
