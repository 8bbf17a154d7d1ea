//! Turns the records that revisions kept of their migrations into marks on the data.

use std::collections::BTreeMap;

use jaco_core::cluster::migrations::{
    MigratedData, MigrationMark, MigrationMarks, MigrationVersion,
};
use jaco_core::id::ServiceName;
use jaco_core::manifest::spec::{DeploymentSpec, ServiceKind};
use serde::Deserialize;
use serde_json::{Error, Value, json};

use super::{each, take};

type Versions = BTreeMap<ServiceName, MigrationVersion>;

/// Converts a deployment whose specs have all their volumes.
pub(super) fn convert(deployment: &mut Value) -> Result<(), Error> {
    let revisions = BTreeMap::<u64, Value>::deserialize(&deployment["revisions"])?;
    let mut versions = BTreeMap::new();
    let mut first_with_hash = BTreeMap::new();

    for (number, revision) in &revisions {
        let spec = DeploymentSpec::deserialize(&revision["spec"])?;
        let mut own = Versions::new();
        for (name, service) in &spec.services {
            if service.kind == ServiceKind::Job || !service.pre_start.is_empty() {
                let hash = service.manifest_hash.as_ref().unwrap_or(&service.spec_hash);
                let first = first_with_hash.entry((name.clone(), hash.clone()));
                own.insert(name.clone(), version(*first.or_insert(*number)));
            }
        }

        if deployment["current"] == *number {
            deployment["migrated"] = json!(current_marks(deployment, revision, &spec, &own));
        }
        versions.insert(*number, own);
    }

    for (number, own) in &versions {
        let revision = &mut deployment["revisions"][number.to_string()];
        revision["release"]["migrations"] = json!(own);
        for key in ["overtaken", "lacks_jobs", "jobs_passed_at"] {
            take(revision.get_mut("release"), key);
        }
        for run in each(revision.pointer_mut("/update/hooks")) {
            take(Some(run), "passed_at");
        }

        // The snapshot before an update has the migrations of the revision that it belongs to.
        let base = revision["update"]["data"]["base"].as_u64();
        let marks: MigrationMarks = base
            .and_then(|base| versions.get(&base))
            .into_iter()
            .flatten()
            .map(|(name, version)| (name.clone(), passed(*version)))
            .collect();
        for snapshot in each(revision.pointer_mut("/update/data/snapshots")) {
            if !marks.is_empty() {
                snapshot["migrations"] = json!(marks);
            }
        }
    }
    Ok(())
}

/// Returns a version that precedes all that are deployed after the upgrade.
fn version(revision: u64) -> MigrationVersion {
    MigrationVersion {
        revision,
        ..MigrationVersion::default()
    }
}

fn passed(version: MigrationVersion) -> MigrationMark {
    MigrationMark {
        passed: version,
        started: version,
        steps: 0,
    }
}

fn current_marks(
    deployment: &Value,
    revision: &Value,
    spec: &DeploymentSpec,
    versions: &Versions,
) -> MigratedData {
    let release = &revision["release"];
    let hooks = Vec::from_iter(revision["update"]["hooks"].as_array().into_iter().flatten());
    let replicas = deployment["replicas"].as_object();
    let mut data = MigratedData::default();

    for (name, own) in versions {
        let mut steps = hooks.clone();
        steps.retain(|run| run["service"] == name.as_str() && run["kind"] == "pre_start");
        let passed_steps = steps
            .iter()
            .take_while(|run| run["outcome"].get("Ok").is_some())
            .count();

        let service = &spec.services[name];
        let has_completed = |job: &Value| {
            job["service"] == name.as_str()
                && job["spec_hash"] == json!(service.spec_hash)
                && job["observed"]["state"] == "completed"
                && job["observed"]["generation"] == job["generation"]
        };
        let is_done = match service.kind {
            ServiceKind::Job => replicas.is_some_and(|all| all.values().any(has_completed)),
            ServiceKind::Service => passed_steps == service.pre_start.len(),
        };

        let mut mark = passed(*own);
        if release["overtaken"]
            .as_array()
            .is_some_and(|names| names.contains(&json!(name)))
        {
            mark.started = version(u64::MAX);
        } else if !is_done {
            let is_lost = release["lacks_jobs"] == true
                || steps.iter().any(|run| run["is_outstanding"] == true);
            mark.passed = version(if is_lost { 0 } else { own.revision - 1 });
            mark.steps = passed_steps;
        }

        data.external.insert(name.clone(), mark);
        for volume in spec.migrated_volumes(name) {
            let marks = data.volumes.entry(volume.to_owned()).or_default();
            marks.insert(name.clone(), mark);
        }
    }
    data
}
