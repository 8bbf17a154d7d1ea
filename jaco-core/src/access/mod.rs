//! Who may do what (spec 10, Tokens and rights).
//!
//! [`rpc`] defines which right each API call requires, [`entry`] which right each log entry
//! requires. The first is checked before a request is read; the second by every member when it
//! applies the entry, with the token as it is in the replicated state.
//!
//! Invariant (`tests/access_props.rs`): a token can change nothing outside its role and its
//! deployments.

pub mod entry;
pub mod limits;
pub mod logins;
mod rights;
pub mod rpc;
pub mod workloads;

use std::collections::BTreeSet;

use crate::cluster::{ClusterState, Command};
use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, Identity, NodeName};
use crate::ports::Ids;
use crate::secret::Secret;
use crate::time::Timestamp;
use crate::trace::TraceParent;
pub use rights::{Author, Rights, Role};

impl Author {
    /// What audit events call it; a token is called by the name that it has in the state.
    pub fn identity(&self, state: &ClusterState) -> Identity {
        match self {
            Author::Member(_) => Identity::new("system"),
            Author::Local { .. } => Identity::new("local"),
            Author::Token(hash) => {
                let token = state.tokens.get(hash);
                token.map_or_else(|| Identity::new("token"), |token| token.identity.clone())
            }
        }
    }
}

/// Who calls the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub identity: Identity,
    pub author: Author,
    pub rights: Rights,
    /// The caller's id for this write, so that it can repeat the write; hex.
    pub write_id: Option<Secret>,
    /// What the call is a part of.
    pub trace: Option<TraceParent>,
}

impl Caller {
    /// Makes sure that a command is executed once, however often the caller sends it. The log
    /// contains only a hash of the id, since secrets are derived from the id itself.
    pub fn once(&self, command: Command) -> Command {
        match &self.write_id {
            // With one id, a caller would be let in everywhere, and recorded once.
            Some(_) if command.only_admits() => command,
            Some(id) => Command::Once {
                id: sha256_hex(format!("write {} {}", self.identity, &**id).as_bytes()),
                trace: self.trace.clone(),
                command: Box::new(command),
            },
            None => command,
        }
    }

    /// A secret for this write: the same one when it is repeated, else a new one.
    pub fn secret(&self, ids: &dyn Ids) -> String {
        match &self.write_id {
            Some(id) => sha256_hex(format!("secret {} {}", self.identity, &**id).as_bytes()),
            None => ids.secret(),
        }
    }

    /// Whoever opened the unix socket of a node; its permissions let them in.
    pub fn local(node: NodeName, uid: u32, user: String) -> Self {
        Self {
            identity: Identity::new("local"),
            author: Author::Local { node, uid, user },
            rights: Rights::every(),
            write_id: None,
            trace: None,
        }
    }

    /// The holder of a token.
    ///
    /// # Errors
    /// `token_invalid`, `token_revoked`.
    pub fn of_token(state: &ClusterState, hash: &str, now: Timestamp) -> Result<Self, Error> {
        let token = state.authenticate(hash, now)?;
        Ok(Self {
            identity: token.identity.clone(),
            author: Author::Token(hash.to_owned()),
            rights: token.rights.clone(),
            write_id: None,
            trace: None,
        })
    }

    /// Refuses a caller who lacks a role, for one deployment if `deployment` is given.
    ///
    /// # Errors
    /// `permission_denied`, which says who has the right.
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
    /// Refuses a caller who may not set the cluster's own secrets and configs.
    ///
    /// # Errors
    /// `permission_denied`.
    pub fn require_all(&self, state: &ClusterState) -> Result<(), Error> {
        if self.rights.may_deploy_all() {
            Ok(())
        } else {
            Err(denied(state, &self.identity, Role::Deploy, None))
        }
    }
}

/// The refusal of who lacks a role; names who has it.
pub(crate) fn denied(
    state: &ClusterState,
    identity: &Identity,
    role: Role,
    deployment: Option<&DeploymentName>,
) -> Error {
    let holders = state
        .tokens
        .values()
        .filter(|token| token.is_active(state.clock) && token.rights.has(role, deployment));
    let holders: BTreeSet<&str> = holders.map(|token| token.identity.as_str()).collect();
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
