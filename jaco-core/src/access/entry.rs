//! Authorization of log entries: the right that each command requires, and its author's rights.
//!
//! Entries written by older versions have no author and are accepted unchecked. They were checked
//! when they were written, and replaying them must produce the same result on every member.

use super::{Author, Rights, Role, denied};
use crate::cluster::backup::schedule::BackupStep;
use crate::cluster::command::{Command, Proposal};
use crate::cluster::operation::Operation;
use crate::cluster::sources::SourceAction;
use crate::cluster::state::ClusterState;
use crate::cluster::variables;
use crate::cluster::volume_copies::CopyStep;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, NodeName};
use crate::images::reference::built_for;
use crate::manifest::host_access::Granted;
use crate::trace::TraceParent;

/// The author or right that a command requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryRequirement<'a> {
    /// The unix socket of the node that creates the cluster.
    Socket,
    /// The named member, reporting on itself.
    Own(&'a NodeName),
    /// The leader only. Other members cannot forward the command.
    Leader,
    /// Any member, since the command may report the outcome of work that it started as leader.
    Member,
    /// Any member, on behalf of a host that presented a join token.
    JoinToken,
    /// Any caller with this role, for the deployment if one is named.
    Role(Role, Option<&'a DeploymentName>),
    /// Any caller with the `deploy` role for all deployments.
    DeployAll,
    /// An admin, or the caller with this identity.
    Named(&'a Identity),
}

/// Returns the author or right that `command` requires.
pub fn need(command: &Command) -> EntryRequirement<'_> {
    Operation::of(command).need()
}

impl<'a> Operation<'a> {
    /// Returns the author or right that the operation requires.
    pub(crate) fn need(&self) -> EntryRequirement<'a> {
        match self {
            Self::Basic(command) => need_of_basic(command),
            Self::ReportFinding { node, .. } => EntryRequirement::Own(node),
            Self::FollowTags(..)
            | Self::DoubtCanaries { .. }
            | Self::ReportDns(_)
            | Self::ExpirePreviews
            | Self::ReportCommit(..)
            | Self::DeploysNotified(..)
            | Self::SourcePolled { .. } => EntryRequirement::Leader,
            Self::LogIn { .. }
            | Self::LogOut { .. }
            | Self::RecordRefusal(_)
            | Self::ReportOfNode(..) => EntryRequirement::Member,
            Self::AddSource { .. }
            | Self::SteerSource(_, SourceAction::Remove)
            | Self::SteerDns(_)
            | Self::Expose(_)
            | Self::UseStore(_)
            | Self::SubscribeToDeploys(_)
            | Self::KeepHistory(_) => EntryRequirement::Role(Role::Admin, None),
            Self::SteerUpdate(deployment, _)
            | Self::SteerSource(deployment, _)
            | Self::RestartInPlace(deployment, _)
            | Self::ScaleTogether(deployment, _)
            | Self::ApproveCommit(deployment, _)
            | Self::Undelete(deployment)
            | Self::AdoptVolume(deployment, ..)
            | Self::ForgetHostData(deployment, _) => {
                EntryRequirement::Role(Role::Deploy, Some(deployment))
            }
            // The right to the deployment is checked when the entry is applied.
            Self::SetVariables { .. } => EntryRequirement::Role(Role::Deploy, None),
            Self::IssueLink { .. } => EntryRequirement::Role(Role::Read, None),
        }
    }
}

fn need_of_basic(command: &Command) -> EntryRequirement<'_> {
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
        Command::VolumeCopies(step) => match step {
            CopyStep::SetStore(_) => EntryRequirement::Role(Role::Admin, None),
            CopyStep::Request { deployment, .. }
            | CopyStep::Begin { deployment, .. }
            | CopyStep::Cancel { deployment, .. } => deploy(deployment),
            CopyStep::Report { node, .. } => EntryRequirement::Own(node),
        },
        Command::NodeJoin { .. } => EntryRequirement::JoinToken,
        Command::Lead { .. }
        | Command::NodeCondition { .. }
        | Command::Schedule { .. }
        | Command::Incidents { .. }
        | Command::KeyStep(_) => EntryRequirement::Leader,
        Command::Certificate { .. }
        | Command::CertificateDemand { .. }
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
        | Command::CertificateImport(_)
        | Command::CertificateRemove { .. }
        | Command::CertificateRenew { .. } => EntryRequirement::Role(Role::Admin, None),
        Command::TokenRevoke { name, .. } => EntryRequirement::Named(name),
        Command::Apply { spec, .. } => deploy(&spec.name),
        Command::Delete { deployment }
        | Command::Rollback { deployment, .. }
        | Command::Scale { deployment, .. }
        | Command::Restart { deployment, .. }
        | Command::Maintenance { deployment, .. }
        | Command::ShowSecrets { deployment } => deploy(deployment),
        Command::Volume { id, .. } | Command::VolumeHeld { id, .. } => deploy(&id.deployment),
        Command::Exec { deployment, .. }
        | Command::OneOff { deployment, .. }
        | Command::RunNow { deployment, .. } => deploy(deployment),
        // This is a malformed change of variables, which is then rejected for its name.
        Command::FileSet { name, .. } if variables::is_reserved(name) => {
            EntryRequirement::Role(Role::Deploy, None)
        }
        Command::FileSet { .. } | Command::FileRemove { .. } => EntryRequirement::DeployAll,
    }
}

/// The identity and rights with which an entry is applied.
#[derive(Clone, Debug)]
pub(crate) struct EntryCaller {
    pub(crate) identity: Identity,
    pub(crate) rights: Rights,
    /// True if the entry has an author. Only such entries are subject to this version's limits.
    pub(crate) is_named: bool,
    /// The trace that the entry belongs to.
    pub(crate) trace: Option<TraceParent>,
}

impl EntryCaller {
    /// Returns the caller for scheduler steps inside an entry that is already authorized.
    pub(crate) fn scheduler() -> Self {
        Self {
            identity: Identity::system(),
            rights: Rights::every(),
            is_named: false,
            trace: None,
        }
    }

    /// Returns an anonymous caller with the given rights, for dry runs.
    pub(crate) fn with(rights: &Rights) -> Self {
        Self {
            identity: Identity::new(""),
            rights: rights.clone(),
            is_named: true,
            trace: None,
        }
    }

    /// Returns the grants to record in a revision. Entries without an author record none.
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

/// Checks that the author of an entry is allowed to write it, and returns the caller.
///
/// # Errors
///
/// `permission_denied`, `token_invalid`, `token_revoked`, `node_not_found`.
pub(crate) fn authorize(
    state: &ClusterState,
    proposal: &Proposal,
    operation: &Operation<'_>,
) -> Result<EntryCaller, Error> {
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
            match operation.need() {
                _ if is_own_push(state, rights, command) => (identity.clone(), rights.clone()),
                EntryRequirement::Role(role, deployment) if !rights.has(role, deployment) => {
                    return Err(denied(state, identity, role, deployment));
                }
                EntryRequirement::DeployAll if !rights.may_deploy_all() => {
                    return Err(denied(state, identity, Role::Deploy, None));
                }
                EntryRequirement::Named(name)
                    if !is_own_name(state, identity, name) && rights.role < Role::Admin =>
                {
                    return Err(denied(state, identity, Role::Admin, None));
                }
                EntryRequirement::Role(..)
                | EntryRequirement::Named(_)
                | EntryRequirement::DeployAll => (identity.clone(), rights.clone()),
                _ => return Err(author_mismatch(author)),
            }
        }
        Author::Local { node, .. } => {
            match operation.need() {
                EntryRequirement::Socket => {}
                EntryRequirement::Role(..)
                | EntryRequirement::Named(_)
                | EntryRequirement::DeployAll => drop(state.node(node)?),
                _ => return Err(author_mismatch(author)),
            }
            (Identity::new("local"), Rights::every())
        }
        Author::Member(member) => {
            state.node(member)?;
            if matches!(operation, Operation::ReportOfNode(node, _) if node != member) {
                return Err(author_mismatch(author));
            }

            match (operation.need(), command) {
                (EntryRequirement::JoinToken, Command::NodeJoin { node, .. }) => {
                    (Identity::new(node.name.as_str()), Rights::of(Role::Read))
                }
                (EntryRequirement::Own(node), _) if node == member => {
                    (Identity::system(), Rights::of(Role::Read))
                }
                (EntryRequirement::Leader | EntryRequirement::Member, _) => {
                    (Identity::system(), Rights::of(Role::Read))
                }
                _ => return Err(author_mismatch(author)),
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

/// Returns true for the name of a token or, from format 3 on, of one of its sessions.
fn is_own_name(state: &ClusterState, token: &Identity, name: &Identity) -> bool {
    name == token || state.supports_format_3() && name.origin() == *token
}

/// Returns true for the push of an image that was built for one of the token's deployments. Before
/// format 2, every push needs an admin.
fn is_own_push(state: &ClusterState, rights: &Rights, command: &Command) -> bool {
    let Command::ImagePush { image, .. } = command.plain() else {
        return false;
    };
    state.supports_format_2()
        && built_for(image).is_some_and(|name| rights.has(Role::Deploy, Some(&name)))
}

/// Checks that `member` is allowed to forward a command to the leader.
///
/// A member can act for itself, its own socket and token holders. It cannot forward commands that
/// are reserved for the leader.
///
/// # Errors
///
/// `permission_denied`.
pub fn may_forward(member: &NodeName, author: &Author, command: &Command) -> Result<(), Error> {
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
    let message = format!("member \"{member}\" is not allowed to forward this command");
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "its own reports"))
}

/// Returns the error for a command that an older leader would drop or write only in part.
pub fn newer_than_leader() -> Error {
    let message = "the leader runs an older version of JACO that does not fully support this \
        command; finish the upgrade first (`jaco node list` shows the versions)";
    Error::new(ErrorCode::ValidationFailed, message).with("field", "version")
}

fn author_mismatch(author: &Author) -> Error {
    let message = format!("{author:?} is not allowed to propose this command");
    Error::new(ErrorCode::PermissionDenied, message).with("right", "another author's")
}

/// Returns the error for a command that [needs upgraded members](Command::needs_upgraded_members).
pub fn newer_than_member() -> Error {
    let message =
        "a node runs an older version that does not support this; upgrade all nodes first";
    Error::new(ErrorCode::ValidationFailed, message).with("field", "version")
}
