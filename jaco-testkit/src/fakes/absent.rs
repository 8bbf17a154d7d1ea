//! The ports that a fake machine lacks. Lists are empty, measurements are dropped, and every other
//! operation fails, so that no test can pass on work that was not done.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::BackupMeta;
use jaco_core::cluster::backup::destination::Destination;
use jaco_core::error::Error;
use jaco_core::id::{DeploymentName, ReplicaId, ServiceName};
use jaco_core::node::health::usage::Counters;
use jaco_core::ports::container_exec::{ExecInputs, ExecOutputs, ExecRequest};
use jaco_core::ports::container_logs::{LogLines, LogOptions};
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::mailer::{Mail, RecipientRejection};
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles};
use jaco_core::ports::volume_guard::VolumeGuard;
use jaco_core::ports::webhook::WebhookReply;
use jaco_core::ports::{
    BackupStoreError, ContainerExec, ContainerLogs, HostError, Mailer, Measured, Meter, Probe,
    RuntimeError, SystemProbe, Webhook,
};
use jaco_core::time::Timestamp;
use jaco_core::trace::TraceParent;
use jaco_core::volumes::OwnedVolume;
use jaco_daemon::ports::{BackupError, BackupMedia, Tracer};
use tracing::Span;

pub(super) const UNSUPPORTED: &str = "a fake machine does not support this";

pub(crate) struct Absent;

fn refused() -> RuntimeError {
    RuntimeError::Refused(UNSUPPORTED.to_owned())
}

#[async_trait]
impl ContainerExec for Absent {
    async fn exec(
        &self,
        _: &ReplicaId,
        _: &ExecRequest,
        _: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError> {
        Err(refused())
    }
}

#[async_trait]
impl ContainerLogs for Absent {
    async fn open(&self, _: &ReplicaId, _: &LogOptions) -> Result<Box<dyn LogLines>, RuntimeError> {
        Err(refused())
    }
}

#[async_trait]
impl VolumeGuard for Absent {
    async fn set_leases(
        &self,
        deadlines: BTreeMap<OwnedVolume, Duration>,
    ) -> Result<(), RuntimeError> {
        deadlines.is_empty().ok_or_else(refused)
    }

    async fn limit_pauses(&self, replicas: &[ReplicaId], _: Duration) -> Result<(), RuntimeError> {
        replicas.is_empty().ok_or_else(refused)
    }

    fn extend_pauses(&self, _: Duration) -> bool {
        false
    }

    async fn has_writers(&self, _: &[OwnedVolume], _: &[String]) -> Result<bool, RuntimeError> {
        Err(refused())
    }

    fn has_killed(&self, _: &str) -> bool {
        false
    }
}

#[async_trait]
impl RepositoryFiles for Absent {
    async fn call(&self, _: &FileCall, _: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        Err(io::Error::other(UNSUPPORTED).into())
    }
}

impl BackupMedia for Absent {
    fn repositories(&self, _: &Destination) -> Result<Arc<dyn RepositoryFiles>, BackupError> {
        Err(Error::internal(UNSUPPORTED).into())
    }

    fn write(&self, _: &BackupMeta, _: &ClusterState) -> Result<Box<dyn Archive>, Error> {
        Err(Error::internal(UNSUPPORTED))
    }
}

#[async_trait]
impl Probe for Absent {
    async fn echo(&self, _: Ipv4Addr, _: u16) -> Result<(), HostError> {
        Err(HostError::Unavailable(UNSUPPORTED.to_owned()))
    }

    async fn resolve(&self, _: Ipv4Addr, _: &str) -> Result<BTreeSet<Ipv4Addr>, HostError> {
        Err(HostError::Unavailable(UNSUPPORTED.to_owned()))
    }
}

impl SystemProbe for Absent {
    fn counters(&self) -> Option<Counters> {
        None
    }

    fn real_path(&self, path: &str) -> String {
        path.to_owned()
    }
}

impl Meter for Absent {
    fn record(&self, _: Measured) {}

    fn record_revocation(&self, _revoked_at: Timestamp) {}
}

impl Tracer for Absent {
    fn plan_span(&self, _: &DeploymentName, _: &ServiceName, _: &TraceParent) -> Span {
        Span::none()
    }

    fn start_span(&self, _: &ReplicaId, _: &TraceParent) -> Span {
        Span::none()
    }
}

#[async_trait]
impl Webhook for Absent {
    async fn post(&self, _: &str, _: Option<&str>, _: String) -> Result<WebhookReply, String> {
        Err(UNSUPPORTED.to_owned())
    }
}

#[async_trait]
impl Mailer for Absent {
    async fn send(&self, _: Mail) -> Result<Vec<RecipientRejection>, String> {
        Err(UNSUPPORTED.to_owned())
    }
}
