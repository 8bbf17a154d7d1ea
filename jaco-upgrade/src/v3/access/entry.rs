use super::{Author, Rights, Role, denied};
use crate::v3::cluster::backup::schedule::BackupStep;
use crate::v3::cluster::command::{Command, Proposal};
use crate::v3::cluster::operation::Operation;
use crate::v3::cluster::sources::SourceAction;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::variables;
use crate::v3::cluster::volume_copies::CopyStep;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{DeploymentName, Identity, NodeName};
use crate::v3::images::reference::built_for;
use crate::v3::manifest::host_access::Granted;
use crate::v3::trace::TraceParent;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryRequirement<'a> {
    Socket,
    Own(&'a NodeName),
    Leader,
    Member,
    JoinToken,
    Role(Role, Option<&'a DeploymentName>),
    DeployAll,
    Named(&'a Identity),
}

pub fn need(command: &Command) -> EntryRequirement<'_> {
    Operation::of(command).need()
}

impl<'a> Operation<'a> {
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

#[derive(Clone, Debug)]
pub(crate) struct EntryCaller {
    pub(crate) identity: Identity,
    pub(crate) rights: Rights,
    pub(crate) is_named: bool,
    pub(crate) trace: Option<TraceParent>,
}

impl EntryCaller {
    pub(crate) fn scheduler() -> Self {
        Self {
            identity: Identity::system(),
            rights: Rights::every(),
            is_named: false,
            trace: None,
        }
    }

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

fn is_own_name(state: &ClusterState, token: &Identity, name: &Identity) -> bool {
    name == token || state.supports_format_3() && name.origin() == *token
}

fn is_own_push(state: &ClusterState, rights: &Rights, command: &Command) -> bool {
    let Command::ImagePush { image, .. } = command.plain() else {
        return false;
    };
    state.supports_format_2()
        && built_for(image).is_some_and(|name| rights.has(Role::Deploy, Some(&name)))
}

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

fn author_mismatch(author: &Author) -> Error {
    let message = format!("{author:?} is not allowed to propose this command");
    Error::new(ErrorCode::PermissionDenied, message).with("right", "another author's")
}
