//! Authorization of commands: the right that each requires, and its author's rights.

use super::{Author, Rights, Role, console_logins, denied};
use crate::cluster::command::{Command, Proposal};
use crate::cluster::forge::ForgeEvent;
use crate::cluster::sources::SourceAction;
use crate::cluster::state::ClusterState;
use crate::cluster::token::OperatorToken;
use crate::cluster::volume_copies::CopyStep;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, Identity, NodeName};
use crate::manifest::host_access::Granted;
use crate::manifest::values::image_reference::built_for;
use crate::time::Timestamp;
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
    let deploy = |name| EntryRequirement::Role(Role::Deploy, Some(name));
    let operate = |name| EntryRequirement::Role(Role::Operate, Some(name));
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
        | Command::ReportOfNode(node, _) => EntryRequirement::Own(node),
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
        | Command::FollowTags(..)
        | Command::DoubtCanaries { .. }
        | Command::CheckedPages { .. }
        | Command::ReportDns(_)
        | Command::ExpirePreviews
        | Command::ReportCommit(..)
        | Command::Forge(_, ForgeEvent::Reported(..))
        | Command::DeploysNotified(..)
        | Command::SourcePolled { .. }
        | Command::KeyStep(_) => EntryRequirement::Leader,
        Command::Certificate { .. }
        | Command::CertificateDemand { .. }
        | Command::OneOffEnd { .. }
        | Command::Notified { .. }
        | Command::Forge(_, ForgeEvent::Pushed)
        | Command::LogIn { .. }
        | Command::LogOut { .. }
        | Command::RecordRefusal(_)
        | Command::AcmeAccount { .. }
        | Command::AcmeAccountGone { .. } => EntryRequirement::Member,
        Command::JoinTokenIssue { .. }
        | Command::NetworkCreate { .. }
        | Command::NetworkRemove { .. }
        | Command::NodeDrain { .. }
        | Command::NodeLabel { .. }
        | Command::NodeRemove { .. }
        | Command::BackupBegun
        | Command::BackupTaken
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
        | Command::AddSource { .. }
        | Command::Forge(_, ForgeEvent::Connected(..) | ForgeEvent::Disconnected)
        | Command::SteerSource(_, SourceAction::Remove)
        | Command::SteerDns(_)
        | Command::Expose(_)
        | Command::LimitStore { .. }
        | Command::Import { .. }
        | Command::SubscribeToDeploys(_)
        | Command::KeepHistory(_)
        | Command::CertificateRenew { .. } => EntryRequirement::Role(Role::Admin, None),
        Command::TokenRevoke { name, .. } => EntryRequirement::Named(name),
        Command::Apply { spec, .. } => deploy(&spec.name),
        // The files of a backup may have any secret and any access that its deployment once had.
        Command::GoBack(order) if order.saved_release().is_some() => {
            EntryRequirement::Role(Role::Admin, None)
        }
        Command::GoBack(order) => EntryRequirement::Role(order.role(), Some(&order.deployment)),
        Command::Scale { deployment, .. }
        | Command::ScaleTogether(deployment, _)
        | Command::Restart { deployment, .. }
        | Command::Maintenance { deployment, .. }
        | Command::CancelRun(deployment, _) => operate(deployment),
        Command::Delete { deployment }
        | Command::Lock(deployment, _)
        | Command::Unlock { deployment, .. }
        | Command::SteerUpdate(deployment, _)
        | Command::SteerSource(deployment, _)
        | Command::ApproveCommit(deployment, _)
        | Command::ForgetHostData(deployment, _)
        | Command::ShowSecrets { deployment } => deploy(deployment),
        Command::Volume { id, .. } | Command::VolumeHeld { id, .. } | Command::AdoptVolume(id) => {
            deploy(&id.deployment)
        }
        Command::Exec { deployment, .. }
        | Command::OneOff { deployment, .. }
        | Command::RunNow { deployment, .. } => deploy(deployment),
        Command::SetVariables { basis, .. } => deploy(&basis.deployment),
        Command::IssueLink { .. } => EntryRequirement::Role(Role::Read, None),
        Command::FileSet { .. } | Command::FileRemove { .. } => EntryRequirement::DeployAll,
    }
}

impl Proposal {
    /// Creates a proposal by the author that the command requires, with every right. Use it where
    /// one program plays all members and operators, as in a dry run.
    pub fn trusted(state: &ClusterState, at: Timestamp, command: Command) -> Self {
        let node = match (command.plain(), need(&command)) {
            (Command::ClusterInit(init), _) => init.node.name.clone(),
            (_, EntryRequirement::Own(node)) => node.clone(),
            _ => state
                .nodes
                .keys()
                .next()
                .cloned()
                .unwrap_or_else(|| NodeName::new("")),
        };

        let author = if need(&command).is_for_members() {
            Author::Member(node)
        } else {
            Author::Local {
                node,
                uid: 0,
                user: "root".to_owned(),
            }
        };
        Self {
            at,
            author,
            command,
        }
    }
}

impl EntryRequirement<'_> {
    fn is_for_members(self) -> bool {
        matches!(
            self,
            Self::Own(_) | Self::Leader | Self::Member | Self::JoinToken
        )
    }
}

/// The identity and rights with which a command runs.
#[derive(Clone, Debug)]
pub(crate) struct EntryCaller {
    pub(crate) identity: Identity,
    pub(crate) rights: Rights,
    /// The trace that the command belongs to.
    pub(crate) trace: Option<TraceParent>,
}

impl EntryCaller {
    /// Returns the cluster itself with these rights, for automatic rollbacks and dry runs.
    pub(crate) fn with(rights: Rights) -> Self {
        Self {
            identity: Identity::system(),
            rights,
            trace: None,
        }
    }

    /// Returns the grants to record in a revision.
    pub(crate) fn granted(&self) -> Granted {
        Granted {
            host: self.rights.allow_host,
            privileged: self.rights.allow_privileged,
        }
    }
}

/// Checks that the author of a command is allowed to propose it, and returns the caller.
///
/// # Errors
///
/// `permission_denied`, `token_invalid`, `token_revoked`, `node_not_found`.
pub(crate) fn authorize(state: &ClusterState, proposal: &Proposal) -> Result<EntryCaller, Error> {
    let Proposal {
        author, command, ..
    } = proposal;

    let (identity, rights) = match (author, need(command)) {
        (Author::Member(member), EntryRequirement::Own(node)) if node != member => {
            return Err(author_mismatch(author));
        }
        (Author::Member(member), need) if need.is_for_members() => {
            state.node(member)?;
            let identity = match command {
                Command::NodeJoin { node, .. } => Identity::new(node.name.as_str()),
                _ => Identity::system(),
            };
            (identity, Rights::of(Role::Read))
        }
        (Author::Local { node, .. }, need) if !need.is_for_members() => {
            if need != EntryRequirement::Socket {
                state.node(node)?;
            }
            (Identity::local(), Rights::every())
        }
        (Author::Token(hash), _) => {
            let token = console_logins::authenticate(state, hash, state.clock)?;
            check_token(state, author, token, command)?;
            (token.identity.clone(), token.rights.clone())
        }
        _ => return Err(author_mismatch(author)),
    };

    let trace = match command {
        Command::Once { trace, .. } => trace.clone(),
        _ => None,
    };
    Ok(EntryCaller {
        identity,
        rights,
        trace,
    })
}

fn check_token(
    state: &ClusterState,
    author: &Author,
    token: &OperatorToken,
    command: &Command,
) -> Result<(), Error> {
    let OperatorToken {
        identity, rights, ..
    } = token;

    let (is_allowed, role, deployment) = match need(command) {
        EntryRequirement::Role(role, deployment) => (
            rights.has(role, deployment) || is_own_push(rights, command),
            role,
            deployment,
        ),
        EntryRequirement::DeployAll => (rights.may_deploy_all(), Role::Deploy, None),
        // A token can revoke itself and its sessions.
        EntryRequirement::Named(name) => {
            let is_own = name == identity || name.origin() == *identity;
            (is_own || rights.role == Role::Admin, Role::Admin, None)
        }
        _ => return Err(author_mismatch(author)),
    };

    if !is_allowed {
        return Err(denied(state, identity, role, deployment));
    }
    Ok(())
}

/// Returns true for the push of an image that was built for one of the token's deployments.
fn is_own_push(rights: &Rights, command: &Command) -> bool {
    let Command::ImagePush { image, .. } = command.plain() else {
        return false;
    };
    built_for(image).is_some_and(|name| rights.has(Role::Deploy, Some(&name)))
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
    Error::new(ErrorCode::ValidationFailed, message)
        .of_kind(ErrorKind::UpgradeInProgress)
        .with("field", "version")
}

fn author_mismatch(author: &Author) -> Error {
    let message = format!("{author:?} is not allowed to propose this command");
    Error::new(ErrorCode::PermissionDenied, message).with("right", "another author's")
}
