//! Access control. See `docs/operations/security.md`.
//!
//! [`rpc`] defines the right that each API call requires, and [`entry`] the right that each
//! command requires. The former is checked before a request is read. The leader checks the latter
//! against the token in the replicated state.
//!
//! | modules | subject |
//! |---|---|
//! | `host_rights`, `token_request` | access to the host, and the rights of a new token |
//! | `workloads` | the rights that compose keys require |
//! | `logins` | the throttling of invalid tokens |
//! | `oidc` | the sign-in at an OpenID Connect provider |
//! | `limits` | the lifetimes of tokens and the sizes of secrets |
//!
//! Invariant (`tests/access/access_props.rs`): a token cannot change anything outside its role and
//! its deployments.

pub mod console_logins;
pub mod decide;
pub mod entry;
pub(crate) mod host_rights;
pub mod limits;
pub mod logins;
pub mod oidc;
pub mod refusals;
pub mod rpc;
pub mod token_request;
pub mod view;
pub mod workloads;

use std::collections::BTreeSet;

use crate::cluster::shown_state::ShownState;
use crate::cluster::{ClusterState, Command};
use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, Identity, IdentityKind, NodeName};
use crate::random::Ids;
use crate::secret::Secret;
use crate::time::Timestamp;
use crate::trace::TraceParent;

pub use crate::cluster::rights::{Author, Rights, Role, TokenScope};

/// An authenticated caller of the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub identity: Identity,
    pub author: Author,
    pub rights: Rights,
    /// The idempotency key (hex) that lets the caller retry this write safely.
    pub write_id: Option<Secret>,
    /// The trace that the call belongs to.
    pub trace: Option<TraceParent>,
    /// The state for which the caller has confirmed this write.
    pub shown: Option<ShownState>,
}

impl Caller {
    /// Wraps a command so that it runs only once, even if the caller retries it.
    pub fn once(&self, command: Command) -> Command {
        // Otherwise a caller could reuse one id to gain access many times with a single audit
        // event.
        match self.write_key().filter(|_| !command.only_grants_access()) {
            Some(id) => Command::Once {
                id,
                trace: self.trace.clone(),
                shown: self.shown.clone(),
                command: Box::new(command),
            },
            None => command,
        }
    }

    /// Returns the key of the write's stored outcome. It is a hash, because secrets are derived
    /// from the write ID itself.
    pub fn write_key(&self) -> Option<String> {
        let id = self.write_id.as_deref()?;
        Some(sha256_hex(
            format!("write {} {id}", self.identity).as_bytes(),
        ))
    }

    /// Returns a secret for this write. A retry with the same write id returns the same secret.
    pub fn secret(&self, ids: &dyn Ids) -> String {
        match &self.write_id {
            Some(id) => sha256_hex(format!("secret {} {}", self.identity, &**id).as_bytes()),
            None => ids.secret(),
        }
    }

    /// Creates the caller for a client of the node's unix socket, which file permissions protect.
    pub fn local(node: NodeName, uid: u32, user: String) -> Self {
        Self {
            identity: Identity::local(),
            author: Author::Local { node, uid, user },
            rights: Rights::every(),
            write_id: None,
            trace: None,
            shown: None,
        }
    }

    /// Creates the caller for a node that acts on its own behalf.
    pub fn member(node: NodeName) -> Self {
        Self {
            identity: Identity::system(),
            author: Author::Member(node),
            rights: Rights::of(Role::Read),
            write_id: None,
            trace: None,
            shown: None,
        }
    }

    /// Creates the caller for the token with the given hash.
    ///
    /// # Errors
    ///
    /// `token_invalid`, `token_revoked`.
    pub fn of_token(state: &ClusterState, hash: &str, now: Timestamp) -> Result<Self, Error> {
        let token = console_logins::authenticate(state, hash, now)?;
        Ok(Self {
            identity: token.identity.clone(),
            author: Author::Token(hash.to_owned()),
            rights: token.rights.clone(),
            write_id: None,
            trace: None,
            shown: None,
        })
    }

    /// Checks that the caller has `role`, for `deployment` if one is specified.
    ///
    /// # Errors
    ///
    /// `permission_denied`, listing the identities that have the role.
    pub fn require(
        &self,
        state: &ClusterState,
        role: Role,
        deployment: Option<&DeploymentName>,
    ) -> Result<(), Error> {
        if self.rights.has(role, deployment) {
            return Ok(());
        }
        Err(denied(state, &self.identity, role, deployment))
    }
}

impl Caller {
    /// Checks that the caller is allowed to set cluster secrets and configs.
    ///
    /// # Errors
    ///
    /// `permission_denied`.
    pub fn require_all(&self, state: &ClusterState) -> Result<(), Error> {
        if self.rights.may_deploy_all() {
            Ok(())
        } else {
            Err(denied(state, &self.identity, Role::Deploy, None))
        }
    }
}

/// Returns the error for a caller that lacks `role`, listing the identities that have it.
pub(crate) fn denied(
    state: &ClusterState,
    identity: &Identity,
    role: Role,
    deployment: Option<&DeploymentName>,
) -> Error {
    // A limited token sees only the admins, and not the names of other teams.
    let is_limited = state
        .active_token(identity)
        .is_some_and(|(_, token)| token.rights.deployments.is_some());
    let shown = if is_limited { Role::Admin } else { role };

    // Sessions of the console and git sources have tokens that no client can use.
    let holders: BTreeSet<&str> = state
        .tokens
        .values()
        .filter(|token| token.is_active(state.clock) && token.rights.has(shown, deployment))
        .filter(|token| token.identity.kind() == IdentityKind::Direct)
        .map(|token| token.identity.as_str())
        .collect();
    let holders: Vec<&str> = holders.into_iter().take(10).collect();

    let place = deployment.map(|name| format!(" on deployment \"{name}\""));
    let message = format!(
        "\"{identity}\" needs the role \"{role}\"{} to do this",
        place.unwrap_or_default()
    );
    let error = Error::new(ErrorCode::PermissionDenied, message).with("right", role);
    let error = match deployment {
        Some(deployment) => error.with("deployment", deployment),
        None => error,
    };
    if holders.is_empty() {
        error.with("holders", "the unix socket of each node")
    } else {
        error.with("holders", holders.join(", "))
    }
}
