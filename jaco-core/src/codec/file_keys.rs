//! The keys of `ClusterState::files` that belong to no secret or config.

use std::fmt;

use crate::id::DeploymentName;

pub(super) const VARIABLES_PREFIX: &str = "variables/";
const RECORD_PREFIX: &str = "record/";

/// The owner of an entry of the cluster's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKey<'a> {
    /// A secret or config, with its complete key.
    Shared(&'a str),
    /// The variables of this deployment.
    Variables(&'a str),
    /// A record of the cluster, such as a git source.
    Record { kind: &'a str, name: &'a str },
}

impl<'a> FileKey<'a> {
    pub(crate) fn of(key: &'a str) -> Self {
        if let Some(deployment) = key.strip_prefix(VARIABLES_PREFIX) {
            return Self::Variables(deployment);
        }

        key.strip_prefix(RECORD_PREFIX)
            .and_then(|rest| rest.split_once('/'))
            .map_or(Self::Shared(key), |(kind, name)| Self::Record {
                kind,
                name,
            })
    }

    /// Returns the deployment whose tokens see this record.
    pub(crate) fn record_owner(self) -> Option<DeploymentName> {
        match self {
            Self::Record { name, .. } | Self::Variables(name) => Some(name.into()),
            Self::Shared(_) => None,
        }
    }
}

impl fmt::Display for FileKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shared(key) => f.write_str(key),
            Self::Variables(deployment) => write!(f, "{VARIABLES_PREFIX}{deployment}"),
            Self::Record { kind, name } => write!(f, "{RECORD_PREFIX}{kind}/{name}"),
        }
    }
}
