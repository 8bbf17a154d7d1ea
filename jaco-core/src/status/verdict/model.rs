//! The types of a verdict. See `docs/reference/states.md`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::incidents::Topic;
use crate::id::{DeploymentName, ServiceName};
use crate::time::Timestamp;

/// The health of a deployment, and the state of its latest change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Verdict {
    pub deployment: DeploymentName,
    /// The revision that should run.
    pub revision: u64,
    /// The earlier revisions whose change is part of the current one, such as an apply that a scale
    /// has followed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub includes: Vec<u64>,
    pub headline: Headline,
    pub serving: ServingState,
    pub change: ChangeState,
    /// The time for which new or restarted replicas must still run before a wait succeeds.
    #[serde(default)]
    pub probation_millis: u64,
    pub data: DataProtection,
    /// The reasons for these states, most severe first.
    pub conditions: Vec<DeploymentCondition>,
}

/// A verdict in one word. The first that applies is chosen, so an outage never reads as progress.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Headline {
    Deleting,
    Down,
    /// The change is blocked, or makes no progress.
    Stuck,
    RollingBack,
    Progressing,
    Maintenance,
    Stopped,
    Active,
    /// The daemon runs a different version, and reports no word that this one has.
    #[serde(other)]
    Unknown,
}

impl Headline {
    pub(crate) fn of(serving: ServingState, change: ChangeState, is_rolling_back: bool) -> Self {
        match (serving, change) {
            (_, ChangeState::Deleting) => Self::Deleting,
            (ServingState::Down, _) => Self::Down,
            (_, ChangeState::Blocked | ChangeState::Stalled) => Self::Stuck,
            _ if is_rolling_back => Self::RollingBack,
            (_, ChangeState::InProgress | ChangeState::AwaitsPromotion) => Self::Progressing,
            (ServingState::Maintenance, _) => Self::Maintenance,
            (ServingState::Stopped, _) => Self::Stopped,
            _ => Self::Active,
        }
    }
}

/// The availability of a deployment to its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ServingState {
    /// Every service that should run has a replica that serves.
    Up,
    /// A service has yet to serve for the first time, and nothing has failed.
    Starting,
    /// An operator has stopped a service with a route, or all services.
    Stopped,
    Maintenance,
    /// A service or a route has an outage.
    Down,
    /// The daemon runs a different version, and reports no state that this one has.
    #[serde(other)]
    Unknown,
}

/// The state of the change to the current revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeState {
    /// The revision runs, its hooks have passed, and its jobs have completed.
    Complete,
    /// A canary serves without doubt, and only an operator's decision is missing.
    AwaitsPromotion,
    /// The change cannot complete until an operator acts, or a node returns.
    Blocked,
    /// The change has made no progress for minutes, but may still complete.
    Stalled,
    Deleting,
    #[serde(other)]
    InProgress,
}

/// The protection of a deployment's data, compared with what its files ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DataProtection {
    /// There is no data, or the files turn its copies off.
    NotConfigured,
    /// The first backup or standby copy is not due yet, or is being made.
    AwaitsFirstCopy,
    Protected,
    AtRisk,
    /// The daemon runs a different version, and reports no state that this one has.
    #[serde(other)]
    Unknown,
}

/// The urgency of a condition or finding. The most urgent sorts first.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Clients are affected now.
    Outage,
    /// Something has failed or is stuck.
    Failure,
    /// A later fault would do more harm than it should.
    #[default]
    Warning,
    /// A change is on its way.
    Progress,
    /// Nothing needs to be done.
    #[serde(other)]
    Note,
}

/// One fact about a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentCondition {
    pub kind: ConditionKind,
    pub severity: Severity,
    /// The service, route or other part that it concerns, or empty if the message names it.
    pub subject: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    pub message: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// The time at which a change last made progress, if this condition holds it up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// True for a rollback that a person's abort has caused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_aborted: bool,
    /// The topic and the text under which `jaco doctor` and notifications report it.
    #[serde(skip)]
    pub(crate) incident: Option<(Topic, String)>,
}

/// The kind of a condition. Within one severity, the more informative kinds sort first.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ConditionKind {
    ServiceDown,
    /// A service waits for a volume that is missing.
    VolumeLost,
    /// A replica or a step waits for a node that is down.
    NodeLost,
    NoNode,
    RolloutPaused,
    /// A snapshot, a restore or a hook has failed.
    StageFailed,
    /// A replica has no restarts left, or keeps failing to start or to get its image.
    ReplicaStuck,
    ReplicaFailed,
    CrashLoop,
    /// No replica listens on the port of a route.
    PortClosed,
    /// No node can open a published port, or that of a route.
    PortTaken,
    /// Some nodes cannot open a published port, or that of a route.
    PortPartlyTaken,
    RouteFailing,
    /// The front page of a route answers with a server error after a rollback or a restore.
    PageFailing,
    LoginServerMissing,
    /// A route answers 503, because its first certificate could not be issued.
    CertificateMissing,
    ScheduledJobFailing,
    /// A job has failed before the current change, which does not need it.
    JobFailed,
    /// A route has failed, and no request since shows that it works again.
    RouteUnconfirmed,
    RolledBack,
    /// An unreachable node may still serve what the current revision stops or closes.
    NodeUnreached,
    DataAtRisk,
    ImageOutdated,
    /// A container keeps running after the kernel has killed one of its processes.
    OutOfMemory,
    /// A canary gets more errors than the old version, but too few requests to decide.
    CanaryInDoubt,
    AwaitsStage,
    AwaitsJob,
    /// A canary waits for an operator.
    AwaitsPromotion,
    /// A canary is promoted at a set time, or awaits its first request.
    CanaryOnTrial,
    /// Replicas are being placed, started, watched or stopped.
    AwaitsReplicas,
    AwaitsDependency,
    AwaitsTurn,
    /// A route answers 503 until its first certificate is issued.
    AwaitsCertificate,
    /// The front pages have yet to answer after a rollback or a restore.
    AwaitsPages,
    /// Containers have been paused for seconds, for a snapshot of their volume.
    PausedForCopy,
    /// A one-off container or a global service has no node.
    Unplaced,
    Stopped,
    Maintenance,
    /// An operator has reserved the releases with `jaco lock`.
    Locked,
    /// The deployment does not follow its git branch.
    Source,
    /// The variables of `jaco env` differ from those that the release was applied with.
    VariablesPending,
    /// The daemon runs a different version, and reports no kind that this one has.
    #[serde(other)]
    Unknown,
}

/// The effect of a condition on the current change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeEffect {
    None,
    Delays,
    Blocks,
}

impl ConditionKind {
    /// Returns the usual severity, and the effect on the current change.
    fn rules(self) -> (Severity, ChangeEffect) {
        match self {
            Self::ServiceDown
            | Self::RouteFailing
            | Self::PageFailing
            | Self::LoginServerMissing
            | Self::CertificateMissing => (Severity::Outage, ChangeEffect::None),
            Self::PortClosed => (Severity::Outage, ChangeEffect::Delays),
            Self::VolumeLost
            | Self::NodeLost
            | Self::NoNode
            | Self::PortTaken
            | Self::RolloutPaused
            | Self::StageFailed
            | Self::ReplicaStuck => (Severity::Failure, ChangeEffect::Blocks),
            Self::ReplicaFailed => (Severity::Failure, ChangeEffect::Delays),
            Self::CrashLoop | Self::JobFailed | Self::ScheduledJobFailing | Self::RolledBack => {
                (Severity::Failure, ChangeEffect::None)
            }
            Self::DataAtRisk
            | Self::NodeUnreached
            | Self::RouteUnconfirmed
            | Self::ImageOutdated
            | Self::OutOfMemory
            | Self::Unplaced
            | Self::PortPartlyTaken
            | Self::Unknown => (Severity::Warning, ChangeEffect::None),
            Self::CanaryInDoubt => (Severity::Warning, ChangeEffect::Delays),
            Self::AwaitsStage
            | Self::AwaitsJob
            | Self::AwaitsPromotion
            | Self::CanaryOnTrial
            | Self::AwaitsReplicas
            | Self::AwaitsDependency
            | Self::AwaitsTurn => (Severity::Progress, ChangeEffect::Delays),
            Self::AwaitsCertificate | Self::AwaitsPages | Self::PausedForCopy => {
                (Severity::Progress, ChangeEffect::None)
            }
            Self::Stopped
            | Self::Maintenance
            | Self::Locked
            | Self::Source
            | Self::VariablesPending => (Severity::Note, ChangeEffect::None),
        }
    }

    pub(crate) fn effect(self) -> ChangeEffect {
        self.rules().1
    }
}

impl Severity {
    /// Returns the name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Outage => "outage",
            Self::Failure => "failure",
            Self::Warning => "warning",
            Self::Progress => "progress",
            Self::Note => "note",
        }
    }
}

impl DeploymentCondition {
    /// Returns true if it keeps the current revision from being complete.
    pub fn is_obstacle(&self) -> bool {
        self.kind.effect() != ChangeEffect::None
    }

    pub(crate) fn new(kind: ConditionKind, subject: &str, message: impl Into<String>) -> Self {
        Self {
            kind,
            severity: kind.rules().0,
            subject: subject.to_owned(),
            service: None,
            message: message.into(),
            advice: None,
            since: None,
            is_aborted: false,
            incident: None,
        }
    }

    pub(super) fn of_service(
        kind: ConditionKind,
        service: &ServiceName,
        message: impl Into<String>,
    ) -> Self {
        Self {
            service: Some(service.clone()),
            ..Self::new(kind, service.as_str(), message)
        }
    }

    /// Creates a condition whose message is also the text of its incident.
    pub(super) fn of_problem(
        kind: ConditionKind,
        topic: Topic,
        problem: String,
        advice: String,
    ) -> Self {
        let mut condition = Self::new(kind, "", &problem);
        condition.report_as(topic, problem, advice);
        condition
    }

    /// Reports the condition as a finding of `jaco doctor`, and thereby as an incident.
    pub(super) fn report_as(&mut self, topic: Topic, problem: String, advice: String) {
        self.incident = Some((topic, problem));
        self.advice = Some(advice);
    }

    /// Returns true if it blocks the change or has stalled it. A failed replica is restarted.
    pub(super) fn is_stuck(&self) -> bool {
        self.severity == Severity::Failure
            && self.kind.effect() != ChangeEffect::None
            && self.kind != ConditionKind::ReplicaFailed
    }

    /// Returns the subject and the message, such as `web: waiting for pre_start of web`.
    pub fn sentence(&self) -> String {
        if self.subject.is_empty() {
            self.message.clone()
        } else {
            format!("{}: {}", self.subject, self.message)
        }
    }
}

impl Verdict {
    /// Returns the condition that best explains why a client still waits.
    pub fn obstacle(&self) -> Option<&DeploymentCondition> {
        obstacle(&self.conditions)
            .or_else(|| self.condition(ConditionKind::RouteFailing))
            .or_else(|| self.condition(ConditionKind::CrashLoop))
            .or_else(|| self.condition(ConditionKind::AwaitsCertificate))
            .or_else(|| self.condition(ConditionKind::AwaitsPages))
    }

    /// Returns true if a service is down, or one of its replicas or steps has failed.
    pub fn has_trouble_with(&self, service: &ServiceName) -> bool {
        self.conditions.iter().any(|condition| {
            condition.service.as_ref() == Some(service)
                && condition.severity <= Severity::Failure
                && condition.kind != ConditionKind::RolledBack
        })
    }

    pub(crate) fn is_down(&self, service: &ServiceName) -> bool {
        self.conditions.iter().any(|condition| {
            condition.kind == ConditionKind::ServiceDown
                && condition.service.as_ref() == Some(service)
        })
    }

    /// Returns the most severe condition of a kind.
    pub fn condition(&self, kind: ConditionKind) -> Option<&DeploymentCondition> {
        self.conditions
            .iter()
            .find(|condition| condition.kind == kind)
    }
}

pub(super) fn obstacle<'a>(
    conditions: impl IntoIterator<Item = &'a DeploymentCondition>,
) -> Option<&'a DeploymentCondition> {
    conditions
        .into_iter()
        .filter(|condition| condition.kind.effect() != ChangeEffect::None)
        .min_by_key(|condition| condition.kind)
}
