//! Stores each [`Operation`] as a [`Command`].

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::file_keys::VARIABLES_PREFIX;
use super::payload::{DecodeError, Payload, UnknownFields, decode, encode, payloads};
use super::{applies, restores};
use crate::access::Role;
use crate::cluster::command::Command;
use crate::cluster::commit_log::CommitReport;
use crate::cluster::console_logins::{ConsoleSession, LoginProof};
use crate::cluster::copy_findings::CopyFinding;
use crate::cluster::dns_zones::{DnsAction, DnsReport};
use crate::cluster::exposure::ApiExposure;
use crate::cluster::image_updates::TagCommand;
use crate::cluster::node_findings::NodeFinding;
use crate::cluster::operation::{Operation, RefusedCall};
use crate::cluster::sources::{GitSource, SourceAction, SourceFailure};
use crate::cluster::state::ClusterState;
use crate::cluster::store_record::StoreStep;
use crate::cluster::update_action::UpdateAction;
use crate::cluster::variables::VariablesBasis;
use crate::cluster::volume_copies::{CopyEvent, CopyKind, CopyStep};
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, NodeName, ReceiverName, ServiceName};
use crate::manifest::spec::FileKind;
use crate::release::Version;

/// The start of every service name that holds an operation.
const OPERATION_MARK: char = '@';
const UPDATE_PREFIX: &str = "@update:";
const TAGS_PREFIX: &str = "@images:";
const ENVELOPE_PREFIX: &str = "@extension:";
/// The start of a failure's reason that holds a finding.
const FINDING_PREFIX: &str = "jaco.finding:";

/// The stored form of most operations, and of all future ones. The deployment, if there is one, is
/// that of the restart.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OperationEnvelope {
    ExpirePreviews,
    AddSource {
        source: Box<GitSource>,
        credential: Option<(String, u64)>,
    },
    SteerSource(SourceAction),
    SourcePolled {
        step: u64,
        outcome: Result<String, SourceFailure>,
    },
    Expose(Option<ApiExposure>),
    IssueLink {
        hash: String,
        person: Option<String>,
        role: Role,
    },
    LogIn {
        proof: LoginProof,
        cookie_hash: String,
        session: ConsoleSession,
    },
    LogOut {
        cookie_hash: String,
    },
    KeepHistory(bool),
    DoubtCanaries {
        revision: u64,
        services: BTreeSet<ServiceName>,
    },
    RecordRefusal(RefusedCall),
    ForgetHostData(String),
    RestartInPlace(Option<ServiceName>),
    ScaleTogether(Vec<(ServiceName, u32)>),
    SteerDns(DnsAction),
    ReportDns(DnsReport),
    Undelete,
    ReportOfNode(NodeName, NodeFinding),
    UseStore(StoreStep),
    AdoptVolume(String, NodeName),
    ReportCommit(CommitReport),
    ApproveCommit(String),
    SubscribeToDeploys(ReceiverName),
    DeploysNotified(ReceiverName, Vec<(DeploymentName, u64)>),
}

payloads! {
    OperationEnvelope, (0, 3), "the command";
    UpdateAction, (0, 3), "the action on the update";
    TagCommand, (0, 2), "the command about watched tags";
    CopyFinding, (0, 3), "the report about a volume";
}

impl<'a> Operation<'a> {
    /// Decodes a command that is not in the log yet. Fails unless this version supports all of it.
    pub(crate) fn proposed(command: &'a Command) -> Result<Self, DecodeError> {
        let command = command.plain();

        match command {
            Command::Apply { bundle, spec, .. } => applies::check(bundle, spec)?,
            Command::VolumeCopies(CopyStep::Begin { transfers, .. }) => restores::check(transfers)?,
            _ => {}
        }
        decode_command(command, UnknownFields::Refuse)
    }

    /// Decodes a command as every version does in the log. If its payload is unreadable, it keeps
    /// its literal meaning.
    pub(crate) fn of(command: &'a Command) -> Self {
        let command = command.plain();

        decode_command(command, UnknownFields::Ignore).unwrap_or(Self::Basic(command))
    }

    /// Returns the first version that decodes the operation, or `None` if every version does.
    pub(crate) fn since(&self) -> Option<Version> {
        match self {
            Self::Basic(_) => None,
            Self::SteerUpdate(
                _,
                UpdateAction::PromoteRevision(_) | UpdateAction::RollBackRelease { .. },
            ) => Some(UpdateAction::SINCE),
            Self::AddSource { source, .. } if source.builder.is_some() => {
                Some(OperationEnvelope::SINCE)
            }
            Self::DoubtCanaries { .. }
            | Self::ReportCommit(..)
            | Self::ApproveCommit(..)
            | Self::SubscribeToDeploys(_)
            | Self::DeploysNotified(..)
            | Self::SourcePolled {
                outcome: Err(SourceFailure::Held { .. }),
                ..
            }
            | Self::RecordRefusal(_)
            | Self::ForgetHostData(..)
            | Self::ScaleTogether(..)
            | Self::SteerDns(_)
            | Self::ReportDns(_)
            | Self::Undelete(_)
            | Self::ReportOfNode(..)
            | Self::UseStore(_)
            | Self::AdoptVolume(..)
            | Self::RestartInPlace(..) => Some(OperationEnvelope::SINCE),
            Self::FollowTags(..) => Some(TagCommand::SINCE),
            Self::ReportFinding { finding, .. } if finding.needs_format_3() => {
                Some(CopyFinding::SINCE)
            }
            Self::SteerUpdate(..)
            | Self::ReportFinding { .. }
            | Self::SetVariables { .. }
            | Self::ExpirePreviews
            | Self::AddSource { .. }
            | Self::SteerSource(..)
            | Self::SourcePolled { .. }
            | Self::Expose(_)
            | Self::IssueLink { .. }
            | Self::LogIn { .. }
            | Self::LogOut { .. }
            | Self::KeepHistory(_) => Some(Version::new(0, 2, 0)),
        }
    }

    /// Returns the command to write to the log.
    pub(crate) fn into_command(self) -> Command {
        match self {
            Self::Basic(command) => command.clone(),
            Self::SteerUpdate(deployment, action) => carry(deployment, UPDATE_PREFIX, &action),
            Self::FollowTags(deployment, command) => carry(deployment, TAGS_PREFIX, &command),
            Self::SetVariables { basis, hash, size } => Command::FileSet {
                kind: FileKind::Secret,
                name: basis.file_name(),
                hash: hash.to_owned(),
                size,
            },
            Self::ReportFinding {
                node,
                deployment,
                volumes,
                finding,
            } => Command::VolumeCopies(CopyStep::Report {
                node: node.clone(),
                deployment: deployment.clone(),
                event: finding.as_failure(volumes.iter().cloned()),
            }),
            Self::DoubtCanaries {
                deployment,
                revision,
                services,
            } => OperationEnvelope::DoubtCanaries { revision, services }.about(deployment),
            Self::ExpirePreviews => OperationEnvelope::ExpirePreviews.about_cluster(),
            Self::AddSource {
                deployment,
                source,
                credential,
            } => OperationEnvelope::AddSource { source, credential }.about(deployment),
            Self::SteerSource(deployment, action) => {
                OperationEnvelope::SteerSource(action).about(deployment)
            }
            Self::SourcePolled {
                deployment,
                step,
                outcome,
            } => OperationEnvelope::SourcePolled { step, outcome }.about(deployment),
            Self::Expose(exposure) => OperationEnvelope::Expose(exposure).about_cluster(),
            Self::IssueLink { hash, person, role } => {
                OperationEnvelope::IssueLink { hash, person, role }.about_cluster()
            }
            Self::LogIn {
                proof,
                cookie_hash,
                session,
            } => OperationEnvelope::LogIn {
                proof,
                cookie_hash,
                session,
            }
            .about_cluster(),
            Self::LogOut { cookie_hash } => {
                OperationEnvelope::LogOut { cookie_hash }.about_cluster()
            }
            Self::ForgetHostData(deployment, path) => {
                OperationEnvelope::ForgetHostData(path).about(deployment)
            }
            Self::RestartInPlace(deployment, service) => {
                OperationEnvelope::RestartInPlace(service).about(deployment)
            }
            Self::ScaleTogether(deployment, sizes) => {
                OperationEnvelope::ScaleTogether(sizes).about(deployment)
            }
            Self::SteerDns(action) => OperationEnvelope::SteerDns(action).about_cluster(),
            Self::ReportDns(report) => OperationEnvelope::ReportDns(report).about_cluster(),
            Self::Undelete(deployment) => OperationEnvelope::Undelete.about(deployment),
            Self::ReportOfNode(node, finding) => {
                OperationEnvelope::ReportOfNode(node, finding).about_cluster()
            }
            Self::ReportCommit(deployment, report) => {
                OperationEnvelope::ReportCommit(report).about(deployment)
            }
            Self::ApproveCommit(deployment, id) => {
                OperationEnvelope::ApproveCommit(id).about(deployment)
            }
            Self::SubscribeToDeploys(name) => {
                OperationEnvelope::SubscribeToDeploys(name).about_cluster()
            }
            Self::DeploysNotified(name, releases) => {
                OperationEnvelope::DeploysNotified(name, releases).about_cluster()
            }
            Self::UseStore(step) => OperationEnvelope::UseStore(step).about_cluster(),
            Self::AdoptVolume(deployment, volume, node) => {
                OperationEnvelope::AdoptVolume(volume, node).about(deployment)
            }
            Self::RecordRefusal(call) => OperationEnvelope::RecordRefusal(call).about_cluster(),
            Self::KeepHistory(is_on) => OperationEnvelope::KeepHistory(is_on).about_cluster(),
        }
    }
}

impl Command {
    /// Returns the restart of a service that a user has named, or of all services.
    ///
    /// # Errors
    ///
    /// `permission_denied` if the name would turn the restart into another operation, and
    /// `service_not_found` for any other reserved name.
    pub(crate) fn restart(
        deployment: &DeploymentName,
        service: Option<ServiceName>,
    ) -> Result<Self, Error> {
        let command = Self::Restart {
            deployment: deployment.clone(),
            service,
        };
        let code = match Operation::proposed(&command) {
            Ok(Operation::Basic(_)) => return Ok(command),
            Ok(_) => ErrorCode::PermissionDenied,
            Err(_) => ErrorCode::ServiceNotFound,
        };

        let message = format!(
            "names that begin with {OPERATION_MARK} are reserved; name a service from `jaco status \
             {deployment:.80}`"
        );
        Err(Error::new(code, message).with("field", "service"))
    }
}

fn decode_command(command: &Command, unknown: UnknownFields) -> Result<Operation<'_>, DecodeError> {
    match command {
        Command::Restart {
            deployment,
            service: Some(service),
        } if service.as_str().starts_with(OPERATION_MARK) => {
            decode_service(deployment, service.as_str(), unknown)
        }
        Command::FileSet {
            name, hash, size, ..
        } if let Some(basis) = name.strip_prefix(VARIABLES_PREFIX) => Ok(Operation::SetVariables {
            basis: VariablesBasis::decode(basis)?,
            hash,
            size: *size,
        }),
        Command::VolumeCopies(CopyStep::Report {
            node,
            deployment,
            event: CopyEvent::Failed {
                volumes, reason, ..
            },
        }) if let Some(json) = reason.strip_prefix(FINDING_PREFIX) => {
            Ok(Operation::ReportFinding {
                node,
                deployment,
                volumes,
                finding: decode(json, unknown)?,
            })
        }
        _ => Ok(Operation::Basic(command)),
    }
}

fn decode_service<'a>(
    deployment: &'a DeploymentName,
    service: &str,
    unknown: UnknownFields,
) -> Result<Operation<'a>, DecodeError> {
    if let Some(json) = service.strip_prefix(UPDATE_PREFIX) {
        Ok(Operation::SteerUpdate(deployment, decode(json, unknown)?))
    } else if let Some(json) = service.strip_prefix(TAGS_PREFIX) {
        Ok(Operation::FollowTags(deployment, decode(json, unknown)?))
    } else if let Some(json) = service.strip_prefix(ENVELOPE_PREFIX) {
        Ok(decode::<OperationEnvelope>(json, unknown)?.open(deployment))
    } else {
        Err(DecodeError(OperationEnvelope::NAME))
    }
}

fn carry(deployment: &DeploymentName, prefix: &str, payload: &impl Payload) -> Command {
    Command::Restart {
        deployment: deployment.clone(),
        service: Some(ServiceName::new(format!("{prefix}{}", encode(payload)))),
    }
}

impl OperationEnvelope {
    fn about(&self, deployment: &DeploymentName) -> Command {
        carry(deployment, ENVELOPE_PREFIX, self)
    }

    fn about_cluster(&self) -> Command {
        self.about(&DeploymentName::new(""))
    }

    fn open(self, deployment: &DeploymentName) -> Operation<'_> {
        match self {
            Self::DoubtCanaries { revision, services } => Operation::DoubtCanaries {
                deployment,
                revision,
                services,
            },
            Self::ExpirePreviews => Operation::ExpirePreviews,
            Self::AddSource { source, credential } => Operation::AddSource {
                deployment,
                source,
                credential,
            },
            Self::SteerSource(action) => Operation::SteerSource(deployment, action),
            Self::SourcePolled { step, outcome } => Operation::SourcePolled {
                deployment,
                step,
                outcome,
            },
            Self::Expose(exposure) => Operation::Expose(exposure),
            Self::IssueLink { hash, person, role } => Operation::IssueLink { hash, person, role },
            Self::LogIn {
                proof,
                cookie_hash,
                session,
            } => Operation::LogIn {
                proof,
                cookie_hash,
                session,
            },
            Self::LogOut { cookie_hash } => Operation::LogOut { cookie_hash },
            Self::ForgetHostData(path) => Operation::ForgetHostData(deployment, path),
            Self::RestartInPlace(service) => Operation::RestartInPlace(deployment, service),
            Self::ScaleTogether(sizes) => Operation::ScaleTogether(deployment, sizes),
            Self::SteerDns(action) => Operation::SteerDns(action),
            Self::ReportDns(report) => Operation::ReportDns(report),
            Self::Undelete => Operation::Undelete(deployment),
            Self::ReportOfNode(node, finding) => Operation::ReportOfNode(node, finding),
            Self::ReportCommit(report) => Operation::ReportCommit(deployment, report),
            Self::ApproveCommit(id) => Operation::ApproveCommit(deployment, id),
            Self::SubscribeToDeploys(name) => Operation::SubscribeToDeploys(name),
            Self::DeploysNotified(name, releases) => Operation::DeploysNotified(name, releases),
            Self::UseStore(step) => Operation::UseStore(step),
            Self::AdoptVolume(volume, node) => Operation::AdoptVolume(deployment, volume, node),
            Self::RecordRefusal(call) => Operation::RecordRefusal(call),
            Self::KeepHistory(is_on) => Operation::KeepHistory(is_on),
        }
    }
}

impl UpdateAction {
    /// Returns the command that performs the action on a deployment.
    pub fn command(self, deployment: &DeploymentName) -> Command {
        Operation::SteerUpdate(deployment, self).into_command()
    }
}

impl DnsAction {
    /// Returns the command that performs the action.
    pub fn command(self) -> Command {
        Operation::SteerDns(self).into_command()
    }
}

impl VariablesBasis {
    /// Returns the name under which `set_file` replaces these variables.
    pub(crate) fn file_name(&self) -> String {
        let hash = self.hash.as_deref().unwrap_or_default();

        format!("{VARIABLES_PREFIX}{}@{hash}", self.deployment)
    }

    fn decode(text: &str) -> Result<Self, DecodeError> {
        let (deployment, hash) = text
            .split_once('@')
            .ok_or(DecodeError("the change of variables"))?;

        Ok(Self {
            deployment: deployment.into(),
            hash: (!hash.is_empty()).then(|| hash.to_owned()),
        })
    }
}

impl NodeFinding {
    /// Returns the command that reports the finding, or `None` while a member could not apply it.
    pub fn command(self, state: &ClusterState, node: &NodeName) -> Option<Command> {
        // A routine report must not end the time in which an upgrade can be undone.
        let is_due = match self {
            Self::SavedState(Ok(())) | Self::Listens(_) => state.has_format_3(),
            _ => state.may_enter_format_3(),
        };

        is_due.then(|| Operation::ReportOfNode(node.clone(), self).into_command())
    }
}

impl CopyFinding {
    fn needs_format_3(&self) -> bool {
        matches!(
            self,
            Self::BindWritten
                | Self::VolumeOutdated
                | Self::VolumeRejoined
                | Self::VolumeMarked
                | Self::BackupFound(_)
                | Self::PerNodeVolumeMissing
                | Self::BindOwnersSet(_)
        )
    }

    /// Returns the event that reports the finding, or `None` while an older member would record it
    /// as a failed backup.
    pub fn event(&self, state: &ClusterState, volume: &str) -> Option<CopyEvent> {
        state
            .supports_format_2()
            .then(|| self.as_failure([volume.to_owned()]))
    }

    fn as_failure(&self, volumes: impl IntoIterator<Item = String>) -> CopyEvent {
        CopyEvent::Failed {
            volumes: volumes.into_iter().collect(),
            kind: CopyKind::Backup,
            reason: format!("{FINDING_PREFIX}{}", encode(self)),
        }
    }
}

/// Keeps the text of an error, which a container can influence, from being read as a finding.
pub(crate) fn escape_reason(reason: String) -> String {
    if reason.starts_with(FINDING_PREFIX) {
        format!("{reason:?}")
    } else {
        reason
    }
}
