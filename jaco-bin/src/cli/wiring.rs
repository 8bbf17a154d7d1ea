//! The only module of the command line that names adapters: how a daemon is reached.

pub(super) mod ca_file;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use jaco_adapters::api::client::{CallError, Trust};
use jaco_adapters::seal::archive::Damage;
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
pub(super) use jaco_adapters::transport::spans::SPANS;

/// Set while a shell completes what somebody is typing. Nothing may be asked then.
pub(super) const COMPLETION: &str = "JACO_COMPLETE";

/// How long a call waits for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// An election takes about a second, so a longer delay would only add to it.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(200));
/// How long a call may take that is repeated soon.
const POLL_TIMEOUT: Duration = Duration::from_secs(8);
/// How soon such a call goes to another node.
const OTHER_NODE_AFTER: Duration = Duration::from_millis(50);
/// How long a command that is done may take to refresh its context.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// Where the daemon of this host listens, unless the operator says otherwise.
const DEFAULT_SOCKET: &str = "/var/run/jaco/jaco.sock";

/// The default of `--ca-cert`.
const DEFAULT_CA: &str = "/var/lib/jaco/node/ca.crt";

/// Begins to send spans, if `JACO_OTLP_ENDPOINT` names a collector.
pub(super) fn spans() -> Result<Option<Spans>, ExporterError> {
    let url = std::env::var("JACO_OTLP_ENDPOINT").unwrap_or_default();
    let collector = || Collector::new(&url, "jaco", &system::hostname());
    let is_named = !url.is_empty();
    is_named.then(|| collector().spans()).transpose()
}

/// What this command does, as a part of what started it.
pub(super) fn span_of_command(name: &str) -> tracing::Span {
    let span = tracing::info_span!(target: SPANS, "jaco");
    let variable = std::env::var(TRACEPARENT.to_uppercase());
    if let Some(parent) = variable.ok().and_then(|it| TraceParent::parse(&it)) {
        continue_trace(&span, &parent);
    }
    with_alias(&span, &format!("cli.{name}"))
}

/// The daemon that flags, variables, this host and the contexts lead to.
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
            "no local daemon at {DEFAULT_SOCKET} and no context: {ELSEWHERE}"
        ))),
    }
}

/// Whether commands have a daemon to talk to.
pub(super) fn leads_somewhere(global: &Global) -> bool {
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
    // What may not be looked at is there.
    let has_daemon = Path::new(DEFAULT_SOCKET).try_exists().unwrap_or(true);
    let local = has_daemon.then(|| DEFAULT_SOCKET.to_owned());
    context::target(flags, variables, local, current)
}

/// Brings the context that a command has used up to date, if it was not for long: nodes come and
/// go. A failure changes nothing.
pub(super) async fn refresh_context(global: &Global) {
    let contexts = Contexts::of_user();
    let used = global.used_context.get();
    let Some(name) = used.filter(|name| contexts.is_old(name)) else {
        return;
    };
    let refresh = async {
        let remote = contexts.read(name)?;
        let read = messages::ReadRequest { consistent: false };
        let status: ClusterStatus = connect(&remote)?.cluster_status(read).await?;
        // Meanwhile some members still show a certificate of the CA before.
        if status.rotations.is_empty() {
            contexts.write(name, &renewed(remote, &status)?)?;
        }
        Ok::<_, Failure>(())
    };
    if !matches!(
        tokio::time::timeout(REFRESH_TIMEOUT, refresh).await,
        Ok(Ok(()))
    ) {
        tracing::debug!(name, "the context was not brought up to date");
    }
}

/// What to do on a machine that is no node.
const ELSEWHERE: &str = "use --server with --token, a context (jaco context add), or run this on \
                         a node";

fn server_client(global: &Global, addresses: &str) -> Result<Client, Failure> {
    let token = global.token.as_ref().ok_or_else(|| {
        let message = "--server needs --token, except on a node of that cluster";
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

/// A cluster as a context describes it.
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

/// How a cluster is reached with a token.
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

/// The same with the members and the CA that the cluster has now.
pub(super) fn renewed(remote: Remote, status: &ClusterStatus) -> Result<Remote, Failure> {
    match remote {
        Remote::Api(access) => exported(status, access.token.to_string()),
        ssh @ Remote::Ssh(_) => Ok(ssh),
    }
}

/// A connection to the daemon of this host, whatever contexts there are.
pub(super) fn local_daemon(global: &Global) -> Result<LocalSocket, Failure> {
    open_socket(&local_socket(global))
}

/// The daemon of this host, whether it runs or not.
pub(super) fn local_client(global: &Global) -> Client {
    Client::local(local_socket(global))
}

fn local_socket(global: &Global) -> PathBuf {
    let named = global.socket.clone();
    let named = named.or_else(|| std::env::var("JACO_SOCKET").ok());
    named.map_or_else(|| DEFAULT_SOCKET.into(), PathBuf::from)
}

/// Says what to do when there is no daemon on this machine, or none for this user.
fn open_socket(socket: &Path) -> Result<LocalSocket, Failure> {
    let at = socket.display();
    platform::connect(socket).map_err(|error| {
        Failure::Unreachable(match error.kind() {
            ErrorKind::PermissionDenied => format!(
                "no permission to open {at}: run this as root or as a member of the group \"jaco\""
            ),
            _ => format!("no local daemon at {at}: {ELSEWHERE}"),
        })
    })
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(error) => Failure::Error(error),
            CallError::Elsewhere(error) => (*error).into(),
            unreachable => Failure::Unreachable(unreachable.to_string()),
        }
    }
}

/// Repeats a call while there is no leader, or with another node when one goes away, for
/// [`LEADER_TIMEOUT`]. Other errors are final. If the outcome of a write is unknown and its
/// repetition is refused, the outcome stays unknown.
pub(super) async fn with_retries<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, CallError>>,
{
    let begin = Instant::now();
    let mut failures = 0;
    let mut has_told = false;
    let mut unknown = None;
    loop {
        let error = match call().await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let (error, is_elsewhere) = match error {
            CallError::Elsewhere(error) => (*error, true),
            error => (error, false),
        };
        let code = match &error {
            CallError::Refused(error) => Some(error.code),
            _ => None,
        };
        let is_unknown = code == Some(ErrorCode::OutcomeUnknown) || code.is_none() && is_elsewhere;
        if is_unknown {
            unknown = Some(error.clone());
        }
        let is_passing = is_unknown || is_elsewhere || code == Some(ErrorCode::NoLeader);
        // Another node is tried at least once, however long the first one took.
        let is_late = begin.elapsed() > LEADER_TIMEOUT && (has_told || !is_elsewhere);
        if !is_passing || is_late {
            let is_final = code.is_some_and(|code| !code.is_retryable());
            let unknown = unknown.filter(|_| !is_final);
            return Err(unknown.unwrap_or(error).into());
        }
        if !has_told {
            if is_elsewhere {
                eprintln!("{error}; retrying with another node");
            } else {
                eprintln!("no leader, retrying");
            }
            has_told = true;
        }
        failures += 1;
        tokio::time::sleep(BACKOFF.delay(failures)).await;
    }
}

/// Makes a call that is repeated soon in any case: neither waits for a leader nor says a word, but
/// tries other nodes while one is down.
pub(super) async fn poll<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, CallError>>,
{
    let answer = async {
        let mut answer = call().await;
        while matches!(answer, Err(CallError::Elsewhere(_))) {
            tokio::time::sleep(OTHER_NODE_AFTER).await;
            answer = call().await;
        }
        answer
    };
    match tokio::time::timeout(POLL_TIMEOUT, answer).await {
        Ok(answer) => Ok(answer?),
        Err(_) => Err(Failure::Unreachable("no node answers in time".to_owned())),
    }
}

/// A new secret that nobody guesses.
pub(super) fn secret() -> String {
    jaco_adapters::system::SystemIds.secret()
}

/// Opens a sealed archive here, with a state key that the cluster may not have.
pub(super) fn open_archive(
    state_key: &Path,
    archive: Box<dyn Archive>,
) -> Result<(Box<dyn Archive>, Damage), Failure> {
    let text = std::fs::read_to_string(state_key);
    let text = text.map_err(|error| exit::file("read state key", state_key, &error))?;
    let keys = state_keys_in(&Zeroizing::new(text)).map(Zeroizing::new);
    let keys = keys.filter(|keys| !keys.is_empty()).ok_or_else(|| {
        let path = state_key.display();
        let message = format!("{path} is no state key: lines of 64 hex digits");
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

/// Now, by this host.
pub(super) fn now() -> Timestamp {
    jaco_adapters::system::SystemClock.now()
}
