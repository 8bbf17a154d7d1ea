//! Chooses the daemon that a command talks to, and connects to it.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jaco_client::files::read_ca;
use jaco_client::platform::{self, LocalSocket};
use jaco_client::{CallError, Client, Contexts, Trust, messages, retries};
use jaco_core::context::{self, Named, Remote, Target};
use jaco_core::error::{Error, ErrorCode, ErrorKind};
use jaco_core::health::view::cluster::ClusterStatus;

use crate::args::Global;
use crate::exit::Failure;

/// Environment variable that is set during shell completion, when prompts are not allowed.
pub(crate) const COMPLETION: &str = "JACO_COMPLETE";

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

/// Creates a client for the daemon selected by flags, environment variables, the local socket or
/// the current context.
pub(crate) fn client(global: &Global) -> Result<Client, Failure> {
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
            let client = Client::local(socket.into());
            match &global.token {
                Some(token) => Ok(client.with_token(token)?),
                None => Ok(client),
            }
        }
        None => Err(Failure::Unreachable(format!(
            "no local daemon at {DEFAULT_SOCKET} and no context: {REMOTE_HINT}"
        ))),
    }
}

/// Returns true if a daemon or a context is available to connect to.
pub(crate) fn has_target(global: &Global) -> bool {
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

/// Refreshes the context that the command used, since nodes join and leave. Failures are ignored.
pub(crate) async fn refresh_context(global: &Global) {
    let Some(name) = global.used_context.get() else {
        return;
    };

    let contexts = Contexts::of_user();
    let refreshed = tokio::time::timeout(REFRESH_TIMEOUT, contexts.refresh(name)).await;
    if !matches!(refreshed, Ok(Ok(()))) {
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

    // The domain of `jaco api expose` has a public certificate, not one of the cluster's CA.
    let exposed = addresses.strip_prefix("https://");
    let ca = match &global.ca_cert {
        Some(path) => Some(read_ca(path)?),
        None if exposed.is_some() => None,
        None => global
            .known_ca
            .clone()
            .or_else(|| std::fs::read_to_string(DEFAULT_CA).ok()),
    };
    let trust = ca.as_deref().map_or(Trust::Host, Trust::Certificate);
    Ok(match exposed {
        Some(hosts) => {
            Client::exposed(&context::listed(hosts.trim_end_matches('/')), trust, token)?
        }
        None => Client::remote(&context::listed(addresses), trust, token)?,
    })
}

/// On a node of the cluster that `--server` names, fills in the flags that are missing: the local
/// daemon has the CA, and its socket needs no token.
pub(crate) async fn complete_server_flags(global: &mut Global) {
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
    let is_own = |status: &ClusterStatus| addresses.iter().any(|at| context::is_member(status, at));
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
pub(crate) fn connect(remote: &Remote) -> Result<Client, Failure> {
    match remote {
        Remote::Api(_) | Remote::Exposed(_) => Ok(Client::connect(remote)?),
        Remote::Ssh(urls) => Ok(Client::ssh(urls, std::env::var_os(COMPLETION).is_none())),
    }
}

/// Connects to the local daemon, ignoring contexts.
pub(crate) fn local_daemon(global: &Global) -> Result<LocalSocket, Failure> {
    open_socket(&local_socket(global))
}

/// Creates a client for the local daemon without checking that it is running.
pub(crate) fn local_client(global: &Global) -> Client {
    Client::local(local_socket(global))
}

fn local_socket(global: &Global) -> PathBuf {
    let named = global
        .socket
        .clone()
        .or_else(|| std::env::var("JACO_SOCKET").ok());
    named.map_or_else(|| DEFAULT_SOCKET.into(), PathBuf::from)
}

/// Connects to a socket. The error explains what to do if there is no daemon or the user lacks
/// permission.
fn open_socket(socket: &Path) -> Result<LocalSocket, Failure> {
    let at = socket.display();
    platform::connect(socket).map_err(|error| {
        Failure::Unreachable(match error.kind() {
            io::ErrorKind::PermissionDenied => format!(
                "no permission to open {at}: run this as root or as a member of the group \"jaco\""
            ),
            _ => format!("no local daemon at {at}: {REMOTE_HINT}"),
        })
    })
}

/// Retries a call during an election or on another node, and reports that on standard error.
pub(crate) async fn with_retries<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, CallError>>,
{
    Ok(retries::with_retries(call, print_retry).await?)
}

pub(crate) fn print_retry(error: &CallError) {
    match error {
        CallError::RetryOnOtherNode(error) => eprintln!("{error}; retrying with another node"),
        CallError::Refused(error) if error.kind == Some(ErrorKind::UpgradeInProgress) => {
            eprintln!("the cluster is being upgraded, retrying");
        }
        _ => eprintln!("no leader, retrying"),
    }
}

/// Performs a call that the caller repeats periodically. Fails over to other nodes, but does not
/// wait for a leader or print anything.
pub(crate) async fn poll<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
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
