//! One run of `jaco`: its calls, with authentication and retries, and its output.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use jaco_core::access::Caller;
use jaco_core::access::rpc::{self, Need};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::id::DeploymentName;
use jaco_core::ports::{ConsensusError, ControlPlane};
use tokio::time::{sleep, timeout};

use crate::sim::operator::client::{Operator, RETRY_AFTER, is_transient};
use crate::sim::story::app::files::AppFiles;
use crate::sim::story::script::text::StoryStep;
use crate::sim::story::script::words::{DEPLOYMENT, StoryToken};
use crate::sim::story::transcript::{StepExit, StepOutput};

const ATTEMPTS: usize = 12;
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) type StepResult<T = ()> = Result<T, StepFailure>;

type ApiRequest<T> =
    dyn Fn(Arc<dyn ControlPlane>, Caller) -> BoxFuture<'static, Result<T, Error>> + Send + Sync;

pub(super) struct StepFailure {
    pub(super) exit: StepExit,
    pub(super) message: String,
}

pub(super) struct UserSession<'a> {
    pub(super) operator: &'a Operator,
    pub(super) step: StoryStep,
    pub(super) number: usize,
    pub(super) files: AppFiles<'a>,
    pub(super) output: StepOutput,
}

pub(super) fn shop() -> DeploymentName {
    DeploymentName::new(DEPLOYMENT)
}

pub(super) fn token_hash(token: StoryToken) -> String {
    sha256_hex(token.to_string().as_bytes())
}

impl StepFailure {
    pub(super) fn new(exit: StepExit, message: impl Into<String>) -> Self {
        Self {
            exit,
            message: message.into(),
        }
    }
}

impl From<Error> for StepFailure {
    fn from(error: Error) -> Self {
        Self::new(StepExit::Refused, error.message)
    }
}

impl UserSession<'_> {
    /// Sends a call to any daemon, behind the gate of the command's main call.
    pub(super) fn call<T: Send + 'static, F>(
        &self,
        request: impl FnOnce(Arc<dyn ControlPlane>, Caller) -> F + Clone + Send + Sync + 'static,
    ) -> BoxFuture<'_, StepResult<T>>
    where
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        self.retry(Arc::new(move |api, caller| {
            request.clone()(api, caller).boxed()
        }))
        .boxed()
    }

    pub(super) async fn write(&self, command: Command) -> StepResult {
        self.call(|api, caller| async move { api.write(&caller, command).await.map(drop) })
            .await
    }

    /// Reads the part of the state that the token can see, from which the server renders its views.
    pub(super) async fn read(&self) -> StepResult<Arc<ClusterState>> {
        self.call(
            |api, caller| async move { Ok(api.state(true).await?.visible_to(&caller.rights)) },
        )
        .await
    }

    async fn retry<T: Send + 'static>(&self, request: Arc<ApiRequest<T>>) -> StepResult<T> {
        let cluster = &self.operator.cluster;
        let write_id = cluster.dice.below(usize::MAX).to_string();
        let path = self.step.action.call().expect("only commands make calls");
        let need = rpc::of_path(&format!("/jaco.v1.{path}"))
            .expect("the call exists")
            .need;
        let mut exit = StepExit::Refused;

        let first = cluster.dice.below(cluster.hosts.len());
        for host in cluster.hosts.iter().cycle().skip(first).take(ATTEMPTS) {
            if host.daemon().is_dead() {
                continue;
            }

            let request = Arc::clone(&request);
            let token = self.step.token;
            let write_id = write_id.clone();
            let now = host.clock.truth();
            let call = self.operator.call(host, move |api| async move {
                let state = api.state(false).await?;
                let mut caller = match token {
                    StoryToken::Admin => Caller::local(api.node(), 0, "root".to_owned()),
                    _ => Caller::of_token(&state, &token_hash(token), now)?,
                };
                if let Need::Role(role) = need {
                    caller.require(&state, role, None)?;
                }

                caller.write_id = Some(write_id.into());
                request(api, caller).await
            });

            let answer = timeout(CALL_TIMEOUT, call).await;
            match answer.unwrap_or_else(|_| Err(ConsensusError::Unknown.into())) {
                Ok(answer) => return Ok(answer),
                // A later refusal may be the effect of this very attempt.
                Err(error) if error.code == ErrorCode::OutcomeUnknown => exit = StepExit::Unknown,
                Err(error) if is_transient(error.code) => {}
                Err(error) => return Err(StepFailure::new(exit, error.message)),
            }
            sleep(RETRY_AFTER).await;
        }
        Err(StepFailure::new(StepExit::Unknown, "no leader"))
    }
}
