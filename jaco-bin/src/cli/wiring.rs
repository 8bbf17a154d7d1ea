//! Connects the CLI to a daemon. This is the only CLI module that refers to adapters.

pub(super) mod ca_file;
#[cfg(target_os = "linux")]
pub(super) mod helper;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use jaco_adapters::api::client::{CallError, Trust};
use jaco_adapters::seal::archive::DecryptionStatus;
use jaco_adapters::seal::{self, AesSealer};
use jaco_adapters::system;
use jaco_adapters::transport::otlp::{Collector, ExporterError};
use jaco_adapters::transport::pki;
use jaco_adapters::transport::spans::{TRACEPARENT, continue_trace, with_alias};
use jaco_core::backoff::Backoff;
use jaco_core::cluster::keys::state_keys_in;
use jaco_core::context::{self, Access, Named, Remote, Target};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::Keyring;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::{Clock, Ids};
use jaco_core::time::Timestamp;
use jaco_core::trace::TraceParent;
use jaco_core::view::cluster::ClusterStatus;
use zeroize::Zeroizing;

use super::args::Global;
use super::contexts::Contexts;
use super::exit::{self, Failure};
use crate::platform::{self, LocalSocket};

pub(super) use jaco_adapters::api::Client;
pub(super) use jaco_adapters::api::client::{GetQuery, messages};
pub(super) use jaco_adapters::release::{fetch, verify};
pub(super) use jaco_adapters::seal::archive::is_sealed;
pub(super) use jaco_adapters::transport::otlp::Spans;
pub(super) use jaco_adapters::transport::pki::missing_issuer;
pub(super) use jaco_adapters::transport::spans::SPANS;

/// Environment variable that is set during shell completion, when prompts are not allowed.
pub(super) const COMPLETION: &str = "JACO_COMPLETE";

/// Maximum time that a call waits for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Back-off between retries. An election takes less than a second, so longer delays would only add
/// latency.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(75));
/// Timeout of a call made with [`poll`].
const POLL_TIMEOUT: Duration = Duration::from_secs(8);
/// Delay before [`poll`] tries another node.
const FAILOVER_DELAY: Duration = Duration::from_millis(50);
/// Maximum time spent refreshing the context after a command has finished.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// Default path of the local daemon's socket.
const DEFAULT_SOCKET: &str = "/var/run/jaco/jaco.sock";

/// Default value of `--ca-cert`.
const DEFAULT_CA: &str = "/var/lib/jaco/node/ca.crt";

/// Starts exporting spans if `JACO_OTLP_ENDPOINT` is set.
pub(super) fn spans() -> Result<Option<Spans>, ExporterError> {
    let url = std::env::var("JACO_OTLP_ENDPOINT").unwrap_or_default();
    let collector = || Collector::new(&url, "jaco", &system::hostname());
    let is_named = !url.is_empty();
    is_named.then(|| collector().spans()).transpose()
}

/// Creates the command's root span, continuing the trace in `TRACEPARENT` if it is set.
pub(super) fn span_of_command(name: &str) -> tracing::Span {
    let span = tracing::info_span!(target: SPANS, "jaco");
    let variable = std::env::var(TRACEPARENT.to_uppercase());
    if let Some(parent) = variable.ok().and_then(|it| TraceParent::parse(&it)) {
        continue_trace(&span, &parent);
    }
    with_alias(&span, &format!("cli.{name}"))
}

/// Creates a client for the daemon selected by flags, environment variables, the local socket or
/// the current context.
pub(super) fn client(global: &Global) -> Result<Client, Failure> {
    let contexts = Contexts::of_user();
    match target(global, contexts.current()) {
        Some(Target::Server(addresses)) => server_client(global, &addresses),
        Some(Target::Line(line)) => connect(&Remote::parse(&line)?),
        Some(Target::Context(name)) => {
            let remote = contexts.read(&name)?;
            if matches!(remote, Remote::Api(_)) {
                let _ = global.used_context.set(name);
            }
            connect(&remote)
        }
        Some(Target::Socket(socket)) => {
            open_socket(Path::new(&socket))?;
            Ok(Client::local(socket.into()))
        }
        None => Err(Failure::Unreachable(format!(
            "no local daemon at {DEFAULT_SOCKET} and no context: {REMOTE_HINT}"
        ))),
    }
}

/// Returns true if a daemon or a context is available to connect to.
pub(super) fn has_target(global: &Global) -> bool {
    target(global, Contexts::of_user().current()).is_some()
}

fn target(global: &Global, current: Option<String>) -> Option<Target> {
    let variable = |name| std::env::var(name).ok();
    let flags = Named {
        server: global.server.clone(),
        line: None,
        context: global.context.clone(),
        socket: global.socket.clone(),
    };
    let variables = Named {
        server: variable("JACO_SERVER"),
        line: variable("JACO_CONTEXT_LINE"),
        context: variable("JACO_CONTEXT"),
        socket: variable("JACO_SOCKET"),
    };
    // A permission error means that the socket exists.
    let has_daemon = Path::new(DEFAULT_SOCKET).try_exists().unwrap_or(true);
    let local = has_daemon.then(|| DEFAULT_SOCKET.to_owned());
    context::target(flags, variables, local, current)
}

/// Refreshes the context that the command used if it is stale, since nodes join and leave. Failures
/// are ignored.
pub(super) async fn refresh_context(global: &Global) {
    let contexts = Contexts::of_user();
    let used = global.used_context.get();
    let Some(name) = used.filter(|name| contexts.needs_refresh(name)) else {
        return;
    };
    let refresh = async {
        let remote = contexts.read(name)?;
        let read = messages::ReadRequest { consistent: false };
        let status: ClusterStatus = connect(&remote)?.cluster_status(read).await?;
        // During a rotation, some members still present certificates from the previous CA.
        if status.rotations.is_empty() {
            contexts.write(name, &renewed(remote, &status)?)?;
        }
        Ok::<_, Failure>(())
    };
    if !matches!(
        tokio::time::timeout(REFRESH_TIMEOUT, refresh).await,
        Ok(Ok(()))
    ) {
        tracing::debug!(name, "failed to refresh context");
    }
}

/// Hint for machines that are not nodes.
const REMOTE_HINT: &str = "use --server with --token, a context (jaco context add), or run this on \
                         a node";

fn server_client(global: &Global, addresses: &str) -> Result<Client, Failure> {
    let token = global.token.as_ref().ok_or_else(|| {
        let message = "--server requires --token, except on a node of that cluster";
        Error::new(ErrorCode::ValidationFailed, message).with("field", "--token")
    })?;
    let ca = match &global.ca_cert {
        Some(path) => Some(ca_file::read(path)?),
        None => global
            .known_ca
            .clone()
            .or_else(|| std::fs::read_to_string(DEFAULT_CA).ok()),
    };
    let trust = ca.as_deref().map_or(Trust::Host, Trust::Certificate);
    Ok(Client::remote(&context::listed(addresses), trust, token)?)
}

/// On a node of the cluster that `--server` names, fills in the flags that are missing: the local
/// daemon has the CA, and its socket needs no token.
pub(super) async fn complete_server_flags(global: &mut Global) {
    let Some(Target::Server(addresses)) = target(global, None) else {
        return;
    };
    if global.ca_cert.is_some() && global.token.is_some() {
        return;
    }
    let socket = local_socket(global);
    if platform::connect(&socket).is_err() {
        return;
    }
    let read = messages::ReadRequest { consistent: false };
    let daemon = Client::local(socket.clone());
    let status = poll(|| daemon.cluster_status(read)).await;
    let addresses = context::listed(&addresses);
    let is_own = |it: &ClusterStatus| addresses.iter().any(|at| context::is_member(it, at));
    let Some(status) = status.ok().filter(is_own) else {
        return;
    };
    match global.token {
        Some(_) => global.known_ca = status.ca_cert,
        None => {
            global.server = None;
            global.socket = Some(socket.display().to_string());
        }
    }
}

/// Creates a client for the cluster that a context describes.
pub(super) fn connect(remote: &Remote) -> Result<Client, Failure> {
    match remote {
        Remote::Api(access) => {
            let hash = Trust::KeyHash(&access.ca_hash);
            let trust = access.ca_cert.as_deref().map_or(hash, Trust::Certificate);
            let client = Client::remote(&access.addresses, trust, &access.token);
            Ok(client?)
        }
        Remote::Ssh(urls) => Ok(Client::ssh(urls, std::env::var_os(COMPLETION).is_none())),
    }
}

/// Builds a context that reaches the cluster with `token`.
pub(super) fn exported(status: &ClusterStatus, token: String) -> Result<Remote, Failure> {
    let ca = status.ca_cert.as_deref().unwrap_or_default();
    let (ca_hash, ca_cert) = pki::authority(ca).map_err(Error::internal)?;
    Ok(Remote::Api(Access {
        addresses: context::addresses(status),
        ca_hash,
        ca_cert: Some(ca_cert),
        token: token.into(),
    }))
}

/// Updates a context with the cluster's current members and CA.
pub(super) fn renewed(remote: Remote, status: &ClusterStatus) -> Result<Remote, Failure> {
    match remote {
        Remote::Api(access) => exported(status, access.token.to_string()),
        ssh @ Remote::Ssh(_) => Ok(ssh),
    }
}

/// Connects to the local daemon, ignoring contexts.
pub(super) fn local_daemon(global: &Global) -> Result<LocalSocket, Failure> {
    open_socket(&local_socket(global))
}

/// Creates a client for the local daemon without checking that it is running.
pub(super) fn local_client(global: &Global) -> Client {
    Client::local(local_socket(global))
}

fn local_socket(global: &Global) -> PathBuf {
    let named = global.socket.clone();
    let named = named.or_else(|| std::env::var("JACO_SOCKET").ok());
    named.map_or_else(|| DEFAULT_SOCKET.into(), PathBuf::from)
}

/// Connects to a socket. The error explains what to do if there is no daemon or the user lacks
/// permission.
fn open_socket(socket: &Path) -> Result<LocalSocket, Failure> {
    let at = socket.display();
    platform::connect(socket).map_err(|error| {
        Failure::Unreachable(match error.kind() {
            ErrorKind::PermissionDenied => format!(
                "no permission to open {at}: run this as root or as a member of the group \"jaco\""
            ),
            _ => format!("no local daemon at {at}: {REMOTE_HINT}"),
        })
    })
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(error) => Failure::Error(error),
            CallError::RetryOnOtherNode(error) => (*error).into(),
            unreachable => Failure::Unreachable(unreachable.to_string()),
        }
    }
}

/// Retries a call for up to [`LEADER_TIMEOUT`] while there is no leader, and fails over when a node
/// becomes unreachable. Other errors are not retried. If a write had an unknown outcome and no
/// retry gets a definite result, the outcome is reported as unknown.
pub(super) async fn with_retries<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, CallError>>,
{
    let begin = Instant::now();
    let mut failures = 0;
    let mut has_warned = false;
    let mut unknown = None;
    loop {
        let error = match call().await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let (error, should_fail_over) = match error {
            CallError::RetryOnOtherNode(error) => (*error, true),
            error => (error, false),
        };
        let code = match &error {
            CallError::Refused(error) => Some(error.code),
            _ => None,
        };
        let is_unknown =
            code == Some(ErrorCode::OutcomeUnknown) || code.is_none() && should_fail_over;
        if is_unknown {
            unknown = Some(error.clone());
        }
        let is_transient = is_unknown || should_fail_over || code == Some(ErrorCode::NoLeader);
        // Try another node at least once, no matter how long the first attempt took.
        let is_late = begin.elapsed() > LEADER_TIMEOUT && (has_warned || !should_fail_over);
        if !is_transient || is_late {
            let is_final = code.is_some_and(|code| !code.is_retryable());
            let unknown = unknown.filter(|_| !is_final);
            return Err(unknown.unwrap_or(error).into());
        }
        if !has_warned {
            if should_fail_over {
                eprintln!("{error}; retrying with another node");
            } else {
                eprintln!("no leader, retrying");
            }
            has_warned = true;
        }
        failures += 1;
        tokio::time::sleep(BACKOFF.delay(failures)).await;
    }
}

/// Performs a call that the caller repeats periodically. Fails over to other nodes, but does not
/// wait for a leader or print anything.
pub(super) async fn poll<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, CallError>>,
{
    let answer = async {
        let mut answer = call().await;
        while matches!(answer, Err(CallError::RetryOnOtherNode(_))) {
            tokio::time::sleep(FAILOVER_DELAY).await;
            answer = call().await;
        }
        answer
    };
    match tokio::time::timeout(POLL_TIMEOUT, answer).await {
        Ok(answer) => Ok(answer?),
        Err(_) => Err(Failure::Unreachable("no node responded in time".to_owned())),
    }
}

/// Generates a random secret.
pub(super) fn secret() -> String {
    jaco_adapters::system::SystemIds.secret()
}

/// Decrypts an archive locally, with a state key that the cluster might not have.
pub(super) fn open_archive(
    state_key: &Path,
    archive: Box<dyn Archive>,
) -> Result<(Box<dyn Archive>, DecryptionStatus), Failure> {
    let text = std::fs::read_to_string(state_key);
    let text = text.map_err(|error| exit::file("read state key", state_key, &error))?;
    let keys = state_keys_in(&Zeroizing::new(text)).map(Zeroizing::new);
    let keys = keys.filter(|keys| !keys.is_empty()).ok_or_else(|| {
        let path = state_key.display();
        let message = format!("{path} is not a state key file (expected lines of 64 hex digits)");
        Error::new(ErrorCode::ValidationFailed, message).with("field", "--state-key")
    })?;
    let sealer = AesSealer::new(&keys[0]);
    sealer.use_keys(&keys[0], &keys[1..]);
    Ok(seal::archive::open(
        Arc::new(sealer),
        Box::new(|_| true),
        archive,
    ))
}

/// Returns the current time according to the local clock.
pub(super) fn now() -> Timestamp {
    jaco_adapters::system::SystemClock.now()
}
