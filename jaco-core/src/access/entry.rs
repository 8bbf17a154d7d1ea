//! Which right each log entry requires, and who its author is.
//!
//! Entries without an author, from older versions, are accepted as they are: they were checked when
//! they were written, and every member must get the same result again.

use super::{Author, Rights, Role, denied};
use crate::cluster::backup::schedule::BackupStep;
use crate::cluster::command::{Command, Proposal};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, NodeName};
use crate::manifest::host_access::Granted;
use crate::trace::TraceParent;

/// Who may write a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryRequirement<'a> {
    /// The unix socket of the node that forms the cluster.
    Socket,
    /// This member, of itself.
    Own(&'a NodeName),
    /// The member that leads; other members cannot pass it on.
    Leader,
    /// Any member: the outcome of work that it began while it led.
    Member,
    /// Any member, for a host that showed it a join token.
    JoinToken,
    /// Whoever has this role, for the deployment where one is named.
    Role(Role, Option<&'a DeploymentName>),
    /// Whoever deploys, and is not bound to some deployments.
    DeployAll,
    /// An admin, or whoever is so named.
    Named(&'a Identity),
}

/// The former name of [`EntryRequirement`].
pub use EntryRequirement as Need;

/// Who may write this.
pub fn need(command: &Command) -> EntryRequirement<'_> {
    let deploy = |name| EntryRequirement::Role(Role::Deploy, Some(name));
    match command {
        Command::Once { command, .. } => need(command),
        Command::ClusterInit(_) => EntryRequirement::Socket,
        Command::NodeReport { node, .. }
        | Command::NodeUsage { node, .. }
        | Command::IsolationRepaired { node, .. }
        | Command::Swept { node, .. }
        | Command::Published { node, .. }
        | Command::Observe { node, .. }
        | Command::LoginFailed { node, .. }
        | Command::Backups(BackupStep::Done { node, .. }) => EntryRequirement::Own(node),
        Command::NodeJoin { .. } => EntryRequirement::JoinToken,
        Command::Lead { .. }
        | Command::NodeCondition { .. }
        | Command::Schedule { .. }
        | Command::Incidents { .. }
        | Command::KeyStep(_) => EntryRequirement::Leader,
        Command::Certificate { .. }
        | Command::OneOffEnd { .. }
        | Command::Notified { .. }
        | Command::AcmeAccount { .. }
        | Command::AcmeAccountGone { .. } => EntryRequirement::Member,
        Command::JoinTokenIssue { .. }
        | Command::NetworkCreate { .. }
        | Command::NetworkRemove { .. }
        | Command::NodeDrain { .. }
        | Command::NodeLabel { .. }
        | Command::NodeRemove { .. }
        | Command::Backup
        | Command::BackupBegun
        | Command::BackupTaken
        | Command::Backups(BackupStep::Set(_) | BackupStep::End)
        | Command::RotateKeys { .. }
        | Command::TokenIssue { .. }
        | Command::RegistryLogin { .. }
        | Command::RegistryLogout { .. }
        | Command::ReceiverSet { .. }
        | Command::ReceiverRemove { .. }
        | Command::ImagePush { .. }
        | Command::ImagePrune
        | Command::CertificateRenew { .. } => EntryRequirement::Role(Role::Admin, None),
        Command::TokenRevoke { name, .. } => EntryRequirement::Named(name),
        Command::Apply { spec, .. } => deploy(&spec.name),
        Command::Delete { deployment }
        | Command::Rollback { deployment, .. }
        | Command::Scale { deployment, .. }
        | Command::Restart { deployment, .. }
        | Command::ShowSecrets { deployment } => deploy(deployment),
        Command::Volume { id, .. } | Command::VolumeHeld { id, .. } => deploy(&id.deployment),
        Command::Exec { deployment, .. }
        | Command::OneOff { deployment, .. }
        | Command::RunNow { deployment, .. } => deploy(deployment),
        Command::FileSet { .. } | Command::FileRemove { .. } => EntryRequirement::DeployAll,
    }
}

/// On whose behalf an entry is applied, and with which rights.
#[derive(Clone, Debug)]
pub(crate) struct EntryCaller {
    pub(crate) identity: Identity,
    pub(crate) rights: Rights,
    /// The entry names its author, so that the bounds of this version hold for it.
    pub(crate) is_named: bool,
    /// What the entry is a part of.
    pub(crate) trace: Option<TraceParent>,
}

impl EntryCaller {
    /// The scheduler, inside an entry that was judged already.
    pub(crate) fn scheduler() -> Self {
        Self {
            identity: Identity::system(),
            rights: Rights::every(),
            is_named: false,
            trace: None,
        }
    }

    /// Somebody with these rights, who is only asking.
    pub(crate) fn with(rights: &Rights) -> Self {
        Self {
            identity: Identity::new(""),
            rights: rights.clone(),
            is_named: true,
            trace: None,
        }
    }

    /// Whether it is the scheduler that acts.
    pub(crate) fn is_scheduler(&self) -> bool {
        self.identity == Identity::system()
    }

    /// What a revision is let in with. Entries without an author said nothing of that.
    pub(crate) fn granted(&self) -> Granted {
        if self.is_named {
            Granted {
                host: self.rights.allow_host,
                privileged: self.rights.allow_privileged,
            }
        } else {
            Granted::default()
        }
    }
}

/// The author of an entry, after checking that it has the right to write it.
///
/// # Errors
/// `permission_denied`, `token_invalid`, `token_revoked`, `node_not_found`.
pub(crate) fn authorize(state: &ClusterState, proposal: &Proposal) -> Result<EntryCaller, Error> {
    let command = &proposal.command;
    let Some(author) = &proposal.author else {
        let allow_privileged = match command.plain() {
            Command::Apply { privileged, .. } => *privileged,
            _ => true,
        };
        return Ok(EntryCaller {
            identity: proposal.identity.clone(),
            rights: Rights {
                allow_privileged,
                ..Rights::every()
            },
            is_named: false,
            trace: None,
        });
    };
    let (identity, rights) = match author {
        Author::Token(hash) => {
            let token = state.authenticate(hash, state.clock)?;
            let (identity, rights) = (&token.identity, &token.rights);
            match need(command) {
                EntryRequirement::Role(role, deployment) if !rights.has(role, deployment) => {
                    return Err(denied(state, identity, role, deployment));
                }
                EntryRequirement::DeployAll if !rights.may_deploy_all() => {
                    return Err(denied(state, identity, Role::Deploy, None));
                }
                EntryRequirement::Named(name) if name != identity && rights.role < Role::Admin => {
                    return Err(denied(state, identity, Role::Admin, None));
                }
                EntryRequirement::Role(..)
                | EntryRequirement::Named(_)
                | EntryRequirement::DeployAll => (identity.clone(), rights.clone()),
                _ => return Err(not_yours(author)),
            }
        }
        Author::Local { node, .. } => {
            match need(command) {
                EntryRequirement::Socket => {}
                EntryRequirement::Role(..)
                | EntryRequirement::Named(_)
                | EntryRequirement::DeployAll => drop(state.node(node)?),
                _ => return Err(not_yours(author)),
            }
            (Identity::new("local"), Rights::every())
        }
        Author::Member(member) => {
            state.node(member)?;
            match (need(command), command) {
                (EntryRequirement::JoinToken, Command::NodeJoin { node, .. }) => {
                    (Identity::new(node.name.as_str()), Rights::of(Role::Read))
                }
                (EntryRequirement::Own(node), _) if node == member => {
                    (Identity::system(), Rights::of(Role::Read))
                }
                (EntryRequirement::Leader | EntryRequirement::Member, _) => {
                    (Identity::system(), Rights::of(Role::Read))
                }
                _ => return Err(not_yours(author)),
            }
        }
    };
    let trace = match command {
        Command::Once { trace, .. } => trace.clone(),
        _ => None,
    };
    Ok(EntryCaller {
        identity,
        rights,
        is_named: true,
        trace,
    })
}

/// Whether a member may forward this. It can speak for itself, its own socket and tokens, but only
/// the leader itself can write a leader's decisions.
///
/// # Errors
/// `permission_denied`.
pub fn may_pass_on(member: &NodeName, author: &Author, command: &Command) -> Result<(), Error> {
    let is_its_own = match author {
        Author::Member(node) | Author::Local { node, .. } => node == member,
        Author::Token(_) => true,
    };
    if is_its_own
        && !matches!(
            need(command),
            EntryRequirement::Leader | EntryRequirement::Socket
        )
    {
        return Ok(());
    }
    let message = format!("member \"{member}\" may not propose this");
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "its own reports"))
}

/// The refusal of a command that an older leader would write only in part, or not at all.
pub fn newer_than_leader() -> Error {
    let message = "the leader has an older version of JACO, which does not know all of this \
                   command: finish the upgrade first (`jaco node list` shows the versions)";
    Error::new(ErrorCode::ValidationFailed, message).with("field", "version")
}

fn not_yours(author: &Author) -> Error {
    let message = format!("{author:?} may not write this");
    Error::new(ErrorCode::PermissionDenied, message).with("right", "another author's")
}
