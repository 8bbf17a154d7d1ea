use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::file_keys::VARIABLES_PREFIX;
use super::payload::{DecodeError, Payload, UnknownFields, decode, encode, payloads};
use crate::v3::access::Role;
use crate::v3::cluster::command::Command;
use crate::v3::cluster::commit_log::CommitReport;
use crate::v3::cluster::console_logins::{ConsoleSession, LoginProof};
use crate::v3::cluster::copy_findings::CopyFinding;
use crate::v3::cluster::dns_zones::{DnsAction, DnsReport};
use crate::v3::cluster::exposure::ApiExposure;
use crate::v3::cluster::image_updates::TagCommand;
use crate::v3::cluster::node_findings::NodeFinding;
use crate::v3::cluster::operation::{Operation, RefusedCall};
use crate::v3::cluster::sources::{GitSource, SourceAction, SourceFailure};
use crate::v3::cluster::store_record::StoreStep;
use crate::v3::cluster::update_action::UpdateAction;
use crate::v3::cluster::variables::VariablesBasis;
use crate::v3::cluster::volume_copies::{CopyEvent, CopyKind, CopyStep};
use crate::v3::id::{DeploymentName, NodeName, ReceiverName, ServiceName};
use crate::v3::manifest::spec::FileKind;

const OPERATION_MARK: char = '@';
const UPDATE_PREFIX: &str = "@update:";
const TAGS_PREFIX: &str = "@images:";
const ENVELOPE_PREFIX: &str = "@extension:";
const FINDING_PREFIX: &str = "jaco.finding:";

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
    pub(crate) fn of(command: &'a Command) -> Self {
        let command = command.plain();

        decode_command(command, UnknownFields::Ignore).unwrap_or(Self::Basic(command))
    }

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

impl VariablesBasis {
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

impl CopyFinding {
    fn as_failure(&self, volumes: impl IntoIterator<Item = String>) -> CopyEvent {
        CopyEvent::Failed {
            volumes: volumes.into_iter().collect(),
            kind: CopyKind::Backup,
            reason: format!("{FINDING_PREFIX}{}", encode(self)),
        }
    }
}
