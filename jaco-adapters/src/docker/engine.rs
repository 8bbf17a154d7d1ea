//! The connection to the engine. It is opened on demand, negotiates the API version and applies a
//! deadline to every call.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bollard::errors::Error;
use bollard::{ClientVersion, Docker};
use jaco_core::cluster::node::Engine as EngineFacts;
use parking_lot::Mutex;

use super::error::DockerFailure;

/// Timeout for calls that only read or update metadata.
pub(super) const SHORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for calls in which the engine copies files or waits for the kernel.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(120);

/// A bollard timeout that never expires in practice. [`DockerEngine::within`] applies the real
/// ones.
const UNLIMITED_SECONDS: u64 = 366 * 24 * 3600;

/// A version of the engine's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ApiVersion(pub(super) usize, pub(super) usize);

/// The newest API version that this adapter supports.
const NEWEST: ClientVersion = ClientVersion {
    major_version: 1,
    minor_version: 53,
};
/// The oldest API version that this adapter supports.
const OLDEST: ApiVersion = ApiVersion(1, 41);

impl std::fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

/// A client pinned to the negotiated API version.
#[derive(Clone, Debug)]
pub(super) struct EngineClient {
    pub(super) docker: Docker,
    pub(super) version: ApiVersion,
    /// The engine's last description of itself, and its time.
    pub(super) described: Arc<Mutex<Option<(Instant, EngineFacts)>>>,
}

/// A lazily connected Docker engine.
#[derive(Debug)]
pub(super) struct DockerEngine {
    host: String,
    client: Mutex<Option<EngineClient>>,
    /// Held during a negotiation, for which the engine starts several programs.
    negotiating: tokio::sync::Mutex<()>,
}

impl DockerEngine {
    pub(super) fn new(host: &str) -> Self {
        Self {
            host: host.to_owned(),
            client: Mutex::new(None),
            negotiating: tokio::sync::Mutex::default(),
        }
    }

    /// Returns a client, negotiating the API version first if necessary.
    pub(super) async fn client(&self) -> Result<EngineClient, DockerFailure> {
        let known = || self.client.lock().clone();
        if let Some(client) = known() {
            return Ok(client);
        }

        let negotiated = async {
            let _only = self.negotiating.lock().await;
            match known() {
                Some(client) => Ok(client),
                None => self.negotiate().await,
            }
        };
        let negotiated = tokio::time::timeout(SHORT_TIMEOUT, negotiated).await;
        negotiated.map_err(|_| no_answer(SHORT_TIMEOUT))?
    }

    /// Runs a call with a deadline. After a failure that suggests that the engine was replaced, the
    /// next call negotiates the version again. A time-out suggests only that it is busy.
    pub(super) async fn within<T>(
        &self,
        deadline: Duration,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, DockerFailure> {
        let answer = tokio::time::timeout(deadline, call).await;
        let answer = answer.map_err(|_| no_answer(deadline))?;

        let outcome = answer.map_err(DockerFailure::from);
        if let Err(failure) = &outcome
            && (matches!(failure, DockerFailure::Unreachable(_)) || failure.is_version_mismatch())
        {
            *self.client.lock() = None;
        }
        outcome
    }

    async fn negotiate(&self) -> Result<EngineClient, DockerFailure> {
        let docker = self.connect()?.negotiate_version().await?;
        let agreed = docker.client_version();
        let version = ApiVersion(agreed.major_version, agreed.minor_version);
        if version < OLDEST {
            let reason = format!("Docker API {version} is too old; {OLDEST} or later is required");
            return Err(DockerFailure::Refused {
                status: 400,
                reason,
            });
        }
        let client = EngineClient {
            docker,
            version,
            described: Arc::default(),
        };
        *self.client.lock() = Some(client.clone());
        Ok(client)
    }

    /// Returns the path of the engine's Unix socket.
    pub(super) fn socket(&self) -> Result<&str, DockerFailure> {
        let path = self.host.strip_prefix("unix://").unwrap_or(&self.host);
        if !path.starts_with('/') {
            let reason = format!("docker_host {:?} is not a unix socket", self.host);
            return Err(DockerFailure::Unreachable(reason));
        }
        Ok(path)
    }

    fn connect(&self) -> Result<Docker, DockerFailure> {
        let path = self.socket()?;
        let docker = Docker::connect_with_unix(path, UNLIMITED_SECONDS, &NEWEST)?;
        Ok(docker)
    }
}

pub(super) fn no_answer(deadline: Duration) -> DockerFailure {
    DockerFailure::Unreachable(format!("no response within {} s", deadline.as_secs()))
}
