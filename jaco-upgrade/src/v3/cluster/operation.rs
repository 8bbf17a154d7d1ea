use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::command::Command;
use super::commit_log::CommitReport;
use super::console_logins::{ConsoleSession, LoginProof};
use super::copy_findings::CopyFinding;
use super::dns_zones::{DnsAction, DnsReport};
use super::exposure::ApiExposure;
use super::image_updates::TagCommand;
use super::node_findings::NodeFinding;
use super::sources::{GitSource, SourceAction, SourceFailure};
use super::store_record::StoreStep;
use super::update_action::UpdateAction;
use super::variables::VariablesBasis;
use crate::v3::access::Role;
use crate::v3::id::{DeploymentName, Identity, NodeName, ReceiverName, ServiceName};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Operation<'a> {
    Basic(&'a Command),
    SteerUpdate(&'a DeploymentName, UpdateAction),
    DoubtCanaries {
        deployment: &'a DeploymentName,
        revision: u64,
        services: BTreeSet<ServiceName>,
    },
    FollowTags(&'a DeploymentName, TagCommand),
    SetVariables {
        basis: VariablesBasis,
        hash: &'a str,
        size: u64,
    },
    ReportFinding {
        node: &'a NodeName,
        deployment: &'a DeploymentName,
        volumes: &'a BTreeSet<String>,
        finding: CopyFinding,
    },
    ExpirePreviews,
    AddSource {
        deployment: &'a DeploymentName,
        source: Box<GitSource>,
        credential: Option<(String, u64)>,
    },
    SteerSource(&'a DeploymentName, SourceAction),
    ReportCommit(&'a DeploymentName, CommitReport),
    ApproveCommit(&'a DeploymentName, String),
    SubscribeToDeploys(ReceiverName),
    DeploysNotified(ReceiverName, Vec<(DeploymentName, u64)>),
    SourcePolled {
        deployment: &'a DeploymentName,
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
    ForgetHostData(&'a DeploymentName, String),
    RestartInPlace(&'a DeploymentName, Option<ServiceName>),
    ScaleTogether(&'a DeploymentName, Vec<(ServiceName, u32)>),
    SteerDns(DnsAction),
    ReportDns(DnsReport),
    Undelete(&'a DeploymentName),
    ReportOfNode(NodeName, NodeFinding),
    UseStore(StoreStep),
    AdoptVolume(&'a DeploymentName, String, NodeName),
    RecordRefusal(RefusedCall),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RefusedCall {
    pub(crate) token: Identity,
    pub(crate) call: String,
    pub(crate) node: NodeName,
    pub(crate) address: IpAddr,
}
