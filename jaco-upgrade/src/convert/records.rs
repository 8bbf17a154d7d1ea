//! Moves the records that were stored as files of the cluster to their tables.

use serde_json::{Value, json};

use super::{UpgradeError, deployments, take};
use crate::v3::cluster::ClusterState;
use crate::v3::cluster::deleted::DeletedHistory;
use crate::v3::cluster::files::ClusterFile;
use crate::v3::codec::file_keys::FileKey;

pub(super) fn convert(old: &ClusterState, new: &mut Value) -> Result<(), UpgradeError> {
    for (key, file) in &old.files {
        match FileKey::of(key) {
            FileKey::Shared(_) => continue,
            FileKey::Variables(name) => new["variables"][name] = json!(file.newest()),
            FileKey::Record { kind, name } => {
                let unreadable = || UpgradeError::UnreadableRecord(key.clone());
                store(old, new, (kind, name), file)?.ok_or_else(unreadable)?;
            }
        }
        take(new.get_mut("files"), key);
    }
    Ok(())
}

/// Returns `None` if the record is unreadable.
fn store(
    old: &ClusterState,
    new: &mut Value,
    (kind, name): (&str, &str),
    file: &ClusterFile,
) -> Result<Option<()>, UpgradeError> {
    let Ok(mut record) = serde_json::from_str::<Value>(&file.name) else {
        return Ok(None);
    };

    match kind {
        "bind_owners" | "build_outputs" | "commits" | "floating" | "generations" | "host_data"
        | "image_gaps" | "lineage" | "per_node_losses" => new[kind][name] = record,
        "epoch" | "exposure" | "occupied_ports" | "store" => new[kind] = record,
        "login" => new["logins"][name] = record,
        "preview" => new["previews"][name] = record,
        "dns_zone" => new["dns_zones"][name.trim_start_matches('_')] = record,
        "domains" => new["resolved_domains"] = record,
        "drill" => new["drill_began_at"] = record["began_at"].take(),
        "history" => new["keeps_usage"] = json!(true),
        "source" => {
            record["credential"] = json!(file.newest());
            new["sources"][name] = record;
        }
        "deploy_subscribers" => {
            for (name, known) in record.as_object().into_iter().flatten() {
                if let Some(receiver) = new["notifications"]["receivers"].get_mut(name) {
                    receiver["deploys"] = known.clone();
                }
            }
        }
        "deletion" => {
            let Some(DeletedHistory(deployment)) = old.record(name) else {
                return Ok(None);
            };
            // Its lists of blobs and images follow from the revisions.
            new["deleted"][name] = json!({
                "at": record["at"],

                "deployment": deployments::convert(&deployment)?,
            });
        }
        // An interrupted restore sends its parts again.
        "deleted_history" | "import" => {}
        _ => return Ok(None),
    }
    Ok(Some(()))
}
