//! Roles, rights and the authors of log entries.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{DeploymentName, NodeName};
use jaco_manifest::as_text;

/// The role of a token. Each role includes the rights of the preceding ones.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Grants read-only access to deployments.
    Read,
    /// Can restart, scale and roll back deployments, but reads no secret.
    Operate,
    /// Grants the right to change deployments.
    #[default]
    Deploy,
    /// Can administer the cluster: nodes, tokens and certificates.
    Admin,
}

impl Role {
    /// All roles, from least to most privileged.
    pub const ALL: [Role; 4] = [Role::Read, Role::Operate, Role::Deploy, Role::Admin];

    /// Returns the name in snake_case.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Read => "read",
            Role::Operate => "operate",
            Role::Deploy => "deploy",
            Role::Admin => "admin",
        }
    }

    /// Parses the name of a role.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.as_str() == text)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// One of the things that a token is limited to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenScope {
    /// A deployment, with its previews and rehearsals.
    Deployment(DeploymentName),
    /// Only the previews of a deployment. The API spells it `previews:shop`.
    PreviewsOf(DeploymentName),
    /// A domain or a pattern that the token's routes may have. The API spells it `domain:shop.com`.
    Domain(String),
}

impl From<&str> for TokenScope {
    fn from(text: &str) -> Self {
        match text.split_once(':') {
            Some(("domain", pattern)) => Self::Domain(pattern.to_ascii_lowercase()),
            Some(("previews", parent)) => Self::PreviewsOf(parent.into()),
            _ => Self::Deployment(text.into()),
        }
    }
}

impl TokenScope {
    fn parse(text: &str) -> Option<Self> {
        Some(text.into())
    }
}

impl fmt::Display for TokenScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deployment(name) => name.fmt(f),
            Self::PreviewsOf(parent) => write!(f, "previews:{parent}"),
            Self::Domain(pattern) => write!(f, "domain:{pattern}"),
        }
    }
}

as_text!(TokenScope, "not a scope");

/// The rights of a token or caller.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rights {
    pub role: Role,
    /// The deployments that the caller can see and change. `None` means all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployments: Option<BTreeSet<TokenScope>>,
    /// Allows containers that access their host.
    #[serde(default)]
    pub allow_host: bool,
    /// Allows running privileged containers.
    #[serde(default)]
    pub allow_privileged: bool,
}

impl Rights {
    /// Returns full rights, as granted to the unix socket.
    pub fn every() -> Self {
        Self {
            role: Role::Admin,
            deployments: None,
            allow_host: true,
            allow_privileged: true,
        }
    }

    /// Returns the rights of `role` for all deployments, without host access.
    pub fn of(role: Role) -> Self {
        Self {
            role,
            ..Self::default()
        }
    }

    /// Returns the limits of the caller. A caller for all deployments has none.
    pub fn scopes(&self) -> impl Iterator<Item = &TokenScope> {
        self.deployments.iter().flatten()
    }

    /// Returns the domains and patterns that the caller's routes are limited to, if there are any.
    pub fn domains(&self) -> impl Iterator<Item = &str> {
        self.scopes().filter_map(|scope| match scope {
            TokenScope::Domain(pattern) => Some(pattern.as_str()),
            TokenScope::Deployment(_) | TokenScope::PreviewsOf(_) => None,
        })
    }

    /// Returns these rights without the entries for domains.
    #[must_use]
    pub(crate) fn without_domains(mut self) -> Self {
        if let Some(entries) = &mut self.deployments {
            entries.retain(|entry| !matches!(entry, TokenScope::Domain(_)));
        }
        self
    }

    /// Returns true if one of [`Self::domains`] covers a route's domain. `*.example.com` covers all
    /// names below it, and `*` covers everything.
    pub(crate) fn lists_domain(&self, domain: &str) -> bool {
        self.domains()
            .any(|pattern| match pattern.strip_prefix('*') {
                Some(suffix) => domain.ends_with(suffix),
                None => domain == pattern,
            })
    }

    /// Returns true if these rights apply to `deployment`. Those to a parent include its previews.
    pub fn covers(&self, deployment: &DeploymentName) -> bool {
        let Some(listed) = &self.deployments else {
            return true;
        };
        let Some(parent) = deployment.parent() else {
            return listed.contains(&TokenScope::Deployment(deployment.clone()));
        };

        listed.contains(&TokenScope::Deployment(parent.clone()))
            || !deployment.is_rehearsal() && listed.contains(&TokenScope::PreviewsOf(parent))
    }

    /// Returns true if these rights allow deploying to all deployments. Cluster secrets and configs
    /// require this because all deployments share them.
    pub fn may_deploy_all(&self) -> bool {
        self.role >= Role::Deploy && self.deployments.is_none()
    }

    /// Returns true if these rights include `role`, for `deployment` if one is specified.
    pub fn has(&self, role: Role, deployment: Option<&DeploymentName>) -> bool {
        self.role >= role && deployment.is_none_or(|deployment| self.covers(deployment))
    }
}

/// The author of a log entry. A member that forwards an entry can only name itself, its own socket
/// or a token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Author {
    /// A member acting on its own behalf.
    Member(NodeName),
    /// A user of a member's unix socket.
    Local {
        node: NodeName,
        uid: u32,
        user: String,
    },
    /// The holder of the token with this hash.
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
