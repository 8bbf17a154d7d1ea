//! Sends calls, and retries them on other nodes until their outcome is known.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use jaco_core::access::Caller;
use jaco_core::cluster::Command;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::id::NodeName;
use jaco_core::manifest::Bundle;
use jaco_core::ports::control_plane::DeployOptions;
use jaco_core::ports::{ConsensusError, ControlPlane};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::sim::cluster::SimCluster;
use crate::sim::world::host::SimHost;

pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The client, and its memory of what it has asked for.
pub(crate) struct Operator {
    pub(crate) cluster: Arc<SimCluster>,
    /// The deployments of this run.
    pub(crate) deployments: Vec<&'static str>,
    pub(crate) admin_token: OnceLock<String>,
    /// Held while a host leaves and joins.
    pub(crate) replacing: tokio::sync::Mutex<()>,
    /// The volumes that were filled from an archive, each with its host.
    pub(crate) imports: Mutex<BTreeMap<String, NodeName>>,
    counter: AtomicU32,
}

impl Operator {
    pub(crate) fn new(cluster: Arc<SimCluster>, deployments: Vec<&'static str>) -> Self {
        Self {
            counter: AtomicU32::new(cluster.dice.below(1_000) as u32),
            cluster,
            deployments,
            admin_token: OnceLock::new(),
            replacing: tokio::sync::Mutex::default(),
            imports: Mutex::default(),
        }
    }

    pub(crate) fn next_number(&self) -> u32 {
        self.counter.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the caller for one write with a token.
    pub(crate) fn caller(&self, token: &str) -> Caller {
        let state = self.cluster.state();
        let mut caller = Caller::of_token(&state, &sha256_hex(token.as_bytes()), state.clock)
            .expect("the token was issued");
        caller.write_id = Some(self.cluster.dice.below(usize::MAX).to_string().into());
        caller
    }

    pub(crate) fn admin(&self) -> Caller {
        self.caller(self.admin_token.get().expect("the cluster was formed"))
    }

    pub(crate) fn any_host(&self) -> &Arc<SimHost> {
        self.cluster.dice.pick(&self.cluster.hosts)
    }

    /// Sends one call to a daemon.
    pub(crate) async fn call<T: Send + 'static, F>(
        &self,
        host: &SimHost,
        request: impl FnOnce(Arc<dyn ControlPlane>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let api = host
            .state
            .lock()
            .served
            .api
            .clone()
            .ok_or(ConsensusError::NoLeader)?;
        let answer = host.daemon().run(request(api)).await;
        let answer = answer.unwrap_or_else(|| Err(ConsensusError::Unknown.into()));
        answer.inspect_err(|error| tracing::info!(host = %host.name, %error, "call failed"))
    }

    pub(crate) async fn write(&self, caller: Caller, command: Command) -> Result<(), Error> {
        self.retry(&caller, |api, caller| {
            let command = command.clone();
            async move { api.write(&caller, command).await.map(drop) }
        })
        .await
    }

    pub(crate) async fn apply(&self, caller: Caller, bundle: Bundle) -> Result<(), Error> {
        self.retry(&caller, |api, caller| {
            let bundle = bundle.clone();
            async move {
                api.deploy(&caller, bundle, DeployOptions::default())
                    .await
                    .map(drop)
            }
        })
        .await
    }

    pub(super) async fn retry<F>(
        &self,
        caller: &Caller,
        request: impl Fn(Arc<dyn ControlPlane>, Caller) -> F,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let checks = &self.cluster.checks;
        loop {
            // A call that times out keeps running, next to its retry.
            let call = self.call(self.any_host(), |api| request(api, caller.clone()));
            let Ok(answer) = timeout(CALL_TIMEOUT, call).await else {
                continue;
            };

            match answer {
                Ok(()) => {
                    checks.count("writes");
                    checks.require(checks.writes.lock().check_acknowledged(caller));
                    return Ok(());
                }
                Err(error) if is_transient(error.code) => sleep(RETRY_AFTER).await,
                Err(error) => return Err(error),
            }
        }
    }
}

pub(crate) fn is_transient(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NoLeader
            | ErrorCode::QuorumLost
            | ErrorCode::OutcomeUnknown
            | ErrorCode::ClusterUninitialized
            | ErrorCode::StorageFailed
    )
}
