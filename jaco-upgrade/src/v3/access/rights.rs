use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::v3::id::{DeploymentName, NodeName};

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Read,
    #[default]
    Deploy,
    Admin,
}

impl Role {
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Read => "read",
            Role::Deploy => "deploy",
            Role::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenScope<'a> {
    Deployment(&'a str),
    PreviewsOf(&'a str),
    Domain(&'a str),
}

impl fmt::Display for TokenScope<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deployment(name) | Self::Domain(name) => f.write_str(name),
            Self::PreviewsOf(parent) => write!(f, "previews of {parent}"),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    #[serde(default)]
    pub role: Role,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployments: Option<BTreeSet<DeploymentName>>,
    #[serde(default)]
    pub allow_host: bool,
    #[serde(default)]
    pub allow_privileged: bool,
}

impl Rights {
    pub fn every() -> Self {
        Self {
            role: Role::Admin,
            deployments: None,
            allow_host: true,
            allow_privileged: true,
        }
    }

    pub fn of(role: Role) -> Self {
        Self {
            role,
            ..Self::default()
        }
    }

    pub fn scopes(&self) -> impl Iterator<Item = TokenScope<'_>> {
        self.deployments.iter().flatten().map(TokenScope::of)
    }

    pub fn domains(&self) -> impl Iterator<Item = &str> {
        self.scopes().filter_map(|scope| match scope {
            TokenScope::Domain(pattern) => Some(pattern),
            TokenScope::Deployment(_) | TokenScope::PreviewsOf(_) => None,
        })
    }

    pub(crate) fn without_domains(mut self) -> Self {
        if let Some(entries) = &mut self.deployments {
            entries.retain(|entry| !matches!(TokenScope::of(entry), TokenScope::Domain(_)));
        }
        self
    }

    pub fn covers(&self, deployment: &DeploymentName) -> bool {
        let Some(listed) = &self.deployments else {
            return true;
        };
        let Some(parent) = deployment.parent() else {
            return listed.contains(deployment);
        };

        listed.contains(&parent)
            || !deployment.is_rehearsal()
                && listed.contains(&*Self::previews_entry(parent.as_str()))
    }

    pub fn may_deploy_all(&self) -> bool {
        self.role >= Role::Deploy && self.deployments.is_none()
    }

    pub fn has(&self, role: Role, deployment: Option<&DeploymentName>) -> bool {
        self.role >= role && deployment.is_none_or(|deployment| self.covers(deployment))
    }
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Author {
    Member(NodeName),
    Local {
        node: NodeName,
        uid: u32,
        user: String,
    },
    Token(String),
}

impl fmt::Debug for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Author::Member(node) => write!(f, "member {node}"),
            Author::Local { node, uid, .. } => write!(f, "uid {uid} on {node}"),
            Author::Token(_) => f.write_str("token [redacted]"),
        }
    }
}
