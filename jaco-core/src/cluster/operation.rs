//! The changes that a log entry can make.
//!
//! Authorization, the checks of a proposal and `apply` each match all variants, so a new operation
//! does not compile until it has a right, a version and an effect.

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
use crate::access::Role;
use crate::id::{DeploymentName, Identity, NodeName, ReceiverName, ServiceName};

/// A change to the replicated state.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Operation<'a> {
    /// A change that has its own variant of [`Command`], other than `Once`.
    Basic(&'a Command),
    /// Promotes, aborts or undoes an update.
    SteerUpdate(&'a DeploymentName, UpdateAction),
    /// Records which canaries of a revision get more errors than their old version.
    DoubtCanaries {
        deployment: &'a DeploymentName,
        revision: u64,
        services: BTreeSet<ServiceName>,
    },
    /// Records the checks of watched tags, or rolls out their new images.
    FollowTags(&'a DeploymentName, TagCommand),
    /// Replaces the variables of a deployment by a blob, unless they have changed since `basis`.
    SetVariables {
        basis: VariablesBasis,
        hash: &'a str,
        size: u64,
    },
    /// Records a fact that a node has found out about volumes.
    ReportFinding {
        node: &'a NodeName,
        deployment: &'a DeploymentName,
        volumes: &'a BTreeSet<String>,
        finding: CopyFinding,
    },
    /// Deletes the previews that are due, and drops the records of closed ones.
    ExpirePreviews,
    /// Adds a git source, or replaces its settings.
    AddSource {
        deployment: &'a DeploymentName,
        source: Box<GitSource>,
        /// The hash and the size of the blob with the key or password.
        credential: Option<(String, u64)>,
    },
    /// Syncs, pauses, resumes or removes a git source.
    SteerSource(&'a DeploymentName, SourceAction),
    ReportCommit(&'a DeploymentName, CommitReport),
    /// Accepts the warnings of the commit with this ID.
    ApproveCommit(&'a DeploymentName, String),
    SubscribeToDeploys(ReceiverName),
    DeploysNotified(ReceiverName, Vec<(DeploymentName, u64)>),
    /// Records a poll that led to no apply: the commit that needs none, or the failure.
    SourcePolled {
        deployment: &'a DeploymentName,
        step: u64,
        outcome: Result<String, SourceFailure>,
    },
    /// Serves the API on a domain, or stops doing so.
    Expose(Option<ApiExposure>),
    /// Issues a link to the shared console.
    IssueLink {
        hash: String,
        person: Option<String>,
        role: Role,
    },
    /// Opens a session of the shared console.
    LogIn {
        proof: LoginProof,
        cookie_hash: String,
        session: ConsoleSession,
    },
    /// Ends a session of the shared console.
    LogOut {
        cookie_hash: String,
    },
    /// Turns the history of usage on or off.
    KeepHistory(bool),
    /// Drops the recorded nodes of a path of the host, or of an external volume.
    ForgetHostData(&'a DeploymentName, String),
    /// Stops and starts the existing containers of a service, or of all.
    RestartInPlace(&'a DeploymentName, Option<ServiceName>),
    /// Scales several services in this order, or none of them.
    ScaleTogether(&'a DeploymentName, Vec<(ServiceName, u32)>),
    /// Changes which zones and names have managed records.
    SteerDns(DnsAction),
    /// Records the state of a managed zone, or where the domains point.
    ReportDns(DnsReport),
    /// Brings a deleted deployment back.
    Undelete(&'a DeploymentName),
    /// Records a fact that a member reports about itself.
    ReportOfNode(NodeName, NodeFinding),
    /// Limits the use of the store, or imports a state from it.
    UseStore(StoreStep),
    /// Continues a lost volume, given by its Docker name, with the data that a node has.
    AdoptVolume(&'a DeploymentName, String, NodeName),
    /// Adds a refused call to the audit log.
    RecordRefusal(RefusedCall),
}

/// An API call that exceeded the rights of a valid token.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RefusedCall {
    pub(crate) token: Identity,
    /// The name of the call, such as `Deploy/Apply`.
    pub(crate) call: String,
    pub(crate) node: NodeName,
    pub(crate) address: IpAddr,
}
