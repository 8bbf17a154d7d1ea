use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::audit::EventType;
use crate::v3::id::{DeploymentName, NodeName, ServiceName};
use crate::v3::manifest::spec::{DeploymentSpec, ServiceSpec};

pub type VolumeNodes = BTreeMap<String, BTreeMap<NodeName, u64>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeAccess {
    Backup,
    Restore,
    Remove,
}

impl VolumeAccess {
    pub fn event(self) -> EventType {
        match self {
            VolumeAccess::Backup => EventType::VolumeBackup,
            VolumeAccess::Restore => EventType::VolumeRestore,
            VolumeAccess::Remove => EventType::VolumeRemove,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeId {
    pub deployment: DeploymentName,
    pub volume: String,
    pub node: NodeName,
}

pub fn of_service<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a str> {
    let mounted = (service.volume_keys()).filter_map(|key| spec.volumes.get(key));
    let managed = mounted.filter(|volume| !volume.external);
    managed.map(|volume| volume.engine_name.as_str())
}

pub fn unnamed_key(service: &ServiceName, path: &str) -> String {
    format!("{service}:{path}")
}

pub(crate) fn is_unnamed(key: &str) -> bool {
    key.contains(':')
}

pub fn split_sibling(name: &str) -> (&str, Option<u64>) {
    name.rsplit_once('#')
        .filter(|(key, _)| is_unnamed(key))
        .and_then(|(key, number)| Some((key, Some(number.parse().ok()?))))
        .unwrap_or((name, None))
}

pub fn unnamed<'a>(
    volumes: &'a VolumeNodes,
    name: &ServiceName,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = &'a str> {
    let prefix = format!("{name}:");
    let keys = volumes.range(prefix.clone()..).map(|(key, _)| key.as_str());
    let paths = keys.map_while(move |key| Some((key, key.strip_prefix(&prefix)?)));
    paths
        .filter(|(_, path)| service.keeps(path))
        .map(|(key, _)| key)
}
