use super::files::{ClusterFiles, FileVersion};
use crate::v3::codec::file_keys::FileKey;
use crate::v3::id::DeploymentName;

pub(super) const EMPTY: &[u8] = b"{}";
pub(crate) const CONFLICT: &str = "variables_version";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VariablesBasis {
    pub(crate) deployment: DeploymentName,
    pub(crate) hash: Option<String>,
}

impl VariablesBasis {
    pub(crate) fn current(files: &ClusterFiles, deployment: &DeploymentName) -> Self {
        Self {
            deployment: deployment.clone(),
            hash: stored(files, deployment).map(|version| version.hash.clone()),
        }
    }
}

pub fn is_reserved(name: &str) -> bool {
    matches!(FileKey::of(name), FileKey::Variables(_))
}

pub(super) fn key(deployment: &DeploymentName) -> String {
    FileKey::Variables(deployment.as_str()).to_string()
}

pub fn stored<'a>(files: &'a ClusterFiles, deployment: &DeploymentName) -> Option<&'a FileVersion> {
    files.get(&key(deployment))?.newest()
}
