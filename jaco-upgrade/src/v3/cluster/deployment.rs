use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::audit::EventType;
use super::event_kind::EventKind;
use super::failed_run::FailedRun;
use super::one_off::OneOff;
use super::rollout::Rollout;
use crate::v3::id::{DeploymentName, Identity, ReplicaId, ServiceName};
use crate::v3::manifest::Bundle;
use crate::v3::manifest::host_access::Granted;
use crate::v3::manifest::spec::{DeploymentSpec, FileKind, ServiceSpec};
use crate::v3::time::Timestamp;
use crate::v3::trace::TraceParent;

pub use super::replica::{Cause, Observation, Phase, Replica, ReplicaState, Restarts};
pub(crate) use super::replica::{EXIT_CODE, SILENT_PORTS};

pub const KEPT_REVISIONS: usize = 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    pub message: String,
    pub hold: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deployment {
    pub name: DeploymentName,
    pub current: u64,
    pub revisions: OrdMap<u64, Arc<Revision>>,
    pub deleting: bool,
    pub counters: BTreeMap<ServiceName, u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ran_whole: Option<u64>,
    pub rollouts: BTreeMap<ServiceName, Rollout>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub held: BTreeMap<ServiceName, Timestamp>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub one_offs: OrdMap<ServiceName, Arc<OneOff>>,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub last_one_off: u64,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scheduled: BTreeMap<ServiceName, Timestamp>,
    #[serde(default)]
    pub ground: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<Maintenance>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_runs: Vec<Arc<FailedRun>>,
    pub replicas: OrdMap<ReplicaId, Arc<Replica>>,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde passes a reference
fn is_zero(count: &u64) -> bool {
    *count == 0
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    pub number: u64,
    pub at: Timestamp,
    pub identity: Identity,
    pub cause: String,
    pub bundle: Arc<Bundle>,
    pub spec: Arc<DeploymentSpec>,
    #[serde(default)]
    pub granted: Granted,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceParent>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RevisionCause<'a> {
    Apply,
    ImageUpdate,
    Rollback(u64),
    Undelete(u64),
    Scale {
        service: &'a str,
        replicas: u32,
    },
    Restart(Option<&'a str>),
    NewFile {
        kind: FileKind,
        name: &'a str,
        version: u64,
    },
    Other(&'a str),
}

impl RevisionCause<'_> {
    pub(crate) fn event(self) -> EventKind {
        match self {
            Self::Apply | Self::Undelete(_) | Self::Other(_) => EventType::Apply.into(),
            Self::ImageUpdate => EventKind::ImageUpdate,
            Self::Rollback(_) => EventType::Rollback.into(),
            Self::Scale { .. } => EventKind::Scale,
            Self::Restart(_) => EventKind::Restart,
            Self::NewFile { .. } => EventKind::FileUpdate,
        }
    }
}

impl Deployment {
    pub fn revision(&self) -> &Arc<Revision> {
        self.revisions
            .get(&self.current)
            .expect("the current revision is never pruned")
    }

    pub fn spec(&self) -> &Arc<DeploymentSpec> {
        &self.revision().spec
    }

    pub fn spec_of(&self, replica: &Replica) -> &Arc<DeploymentSpec> {
        let own = self.revisions.get(&replica.revision);
        &own.unwrap_or_else(|| self.revision()).spec
    }

    pub fn service_of(&self, replica: &Replica) -> Option<&ServiceSpec> {
        if let Some(one_off) = self.one_offs.get(&replica.service) {
            return Some(&one_off.spec);
        }
        self.revisions
            .get(&replica.revision)?
            .spec
            .services
            .get(&replica.service)
    }

    pub fn next(&self, service: &ServiceName) -> Option<(&ServiceSpec, u64)> {
        match self.one_offs.get(service) {
            Some(one_off) => Some((&one_off.spec, one_off.revision)),
            None => Some((self.spec().services.get(service)?, self.current)),
        }
    }

    pub(crate) fn is_rolling_out(&self, service: &ServiceName) -> bool {
        self.rollouts.get(service).is_some_and(Rollout::is_moving)
    }

    pub fn previous(&self) -> Option<u64> {
        self.revisions
            .keys()
            .rev()
            .copied()
            .find(|number| *number < self.current)
    }

    pub fn is_rolled_back(&self) -> bool {
        self.revision().is_rollback()
    }

    pub(super) fn reschedule(&mut self, spec: &DeploymentSpec, now: Timestamp) {
        let old = self.revisions.get(&(self.current - 1));
        let scheduled = spec.services.iter().filter_map(|(name, service)| {
            let schedule = service.schedule.as_ref()?;
            let before = old.and_then(|old| old.spec.services.get(name));
            let is_same = before.is_some_and(|before| before.schedule.as_ref() == Some(schedule));
            let begun = self.scheduled.get(name).filter(|_| is_same);
            Some((name.clone(), begun.copied().unwrap_or(now)))
        });
        self.scheduled = scheduled.collect();
    }

    pub fn runs_of<'a>(
        &'a self,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = &'a Arc<OneOff>> {
        // Their keys start with the service name and a reserved separator, so they are adjacent.
        let own = self.one_offs.range(service.one_off(0)..);
        let own = own.take_while(|(name, _)| name.base() == *service);
        own.map(|(_, one_off)| one_off)
            .filter(|one_off| one_off.attendant.is_none())
    }

    pub fn replicas_of<'a>(
        &'a self,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = &'a Arc<Replica>> {
        self.replicas
            .values()
            .filter(move |replica| replica.service == *service)
    }
}

impl Revision {
    pub(crate) fn is_update(&self) -> bool {
        matches!(
            self.cause(),
            RevisionCause::Apply | RevisionCause::ImageUpdate
        )
    }

    pub(super) fn is_rollback(&self) -> bool {
        matches!(self.cause(), RevisionCause::Rollback(_))
    }
}
