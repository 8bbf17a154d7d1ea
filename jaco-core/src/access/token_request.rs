//! Decides the rights of a new token. Rights to all deployments are never a silent default, and a
//! name that is issued again does not lose its limits by omission.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::access::{Rights, Role, TokenScope};
use crate::cluster::command::Command;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::Identity;

/// The arguments of `jaco token issue`. `None` stands for an omitted one.
#[derive(Clone, Debug)]
pub struct TokenRequest {
    pub name: Identity,
    pub role: Option<Role>,
    pub scope: Option<RequestedScope>,
    pub allow_host: bool,
    pub allow_privileged: bool,
    pub ttl: Option<Duration>,
}

/// The deployments that a new token covers.
#[derive(Clone, Debug)]
pub enum RequestedScope {
    All,
    /// The entries of [`Rights::deployments`].
    Limited(BTreeSet<TokenScope>),
}

impl TokenRequest {
    /// Returns the command that issues the token with this hash.
    ///
    /// # Errors
    ///
    /// `validation_failed` if a new name has neither a scope nor the role `admin`.
    pub fn into_command(self, state: &ClusterState, hash: String) -> Result<Command, Error> {
        let former = state
            .tokens
            .values()
            .filter(|token| token.identity == self.name)
            .max_by_key(|token| token.issued_at);

        // Only limits carry over. Admin rights and host access must be requested again.
        let former_role = former.map_or(Role::Deploy, |token| token.rights.role);
        let role = self.role.unwrap_or(former_role.min(Role::Deploy));

        let mut ttl = self.ttl;
        let deployments = match (self.scope, former) {
            (Some(RequestedScope::Limited(entries)), _) => Some(entries),
            (Some(RequestedScope::All), _) => None,
            (None, _) if role == Role::Admin => None,
            (None, Some(former)) => {
                ttl = ttl.or(former.expires_at.map(|end| end.since(former.issued_at)));
                former.rights.deployments.clone()
            }
            (None, None) => {
                let message = "choose the deployments that the token covers: pass --deployment \
                               <name>, or --all";
                return Err(Error::invalid("deployment", message));
            }
        };

        Ok(Command::TokenIssue {
            hash,
            name: self.name,
            rights: Rights {
                role,
                deployments,
                allow_host: self.allow_host,
                allow_privileged: self.allow_privileged,
            },
            ttl,
        })
    }
}
