//! Shell completion of commands, flags and the names of cluster resources.
//!
//! On each Tab press, the shell runs `jaco` with [`COMPLETION`] set.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches};
use clap_complete::env::Shells;
use clap_complete::{ArgValueCompleter, CompleteEnv, CompletionCandidate, Shell};
use jaco_client::{Contexts, messages};
use jaco_core::error::{Error, ErrorCode};

use crate::args::Global;
use crate::connection::{COMPLETION, client};
use crate::{Cli, Failure};

/// Maximum time to wait for the cluster to list names.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The kind of resource that an argument refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CompletionKind {
    Codes,
    Configs,
    Contexts,
    Deployments,
    Domains,
    Networks,
    Nodes,
    Receivers,
    Registries,
    Replicas,
    /// Services in the form `<deployment>/<service>`.
    Services,
    Secrets,
    Tokens,
    Volumes,
}

/// Prints completions and exits if a shell invoked this program for completion.
pub fn complete() {
    CompleteEnv::with_factory(|| with_completers(Cli::command(), ""))
        .var(COMPLETION)
        .complete();
}

/// Returns the script that registers completion with `shell`.
pub(crate) fn script(shell: Shell) -> Result<String, Failure> {
    let name = shell.to_string();
    let shells = Shells::builtins();
    let shell = shells
        .completer(&name)
        .ok_or_else(|| Error::internal(format!("no completion for {name}")))?;

    let mut script = Vec::new();
    shell
        .write_registration(COMPLETION, "jaco", "jaco", "jaco", &mut script)
        .map_err(Error::internal)?;

    let mut script = String::from_utf8_lossy_owned(script);
    if name == "zsh" {
        // Zsh loads the script on the first Tab press, so the script must also complete that press.
        script += "[ \"${funcstack[1]}\" != _jaco ] || _clap_dynamic_completer_jaco \"$@\"\n";
    }
    Ok(script)
}

/// Adds completers to the arguments of `command` and its subcommands. `path` is the space-separated
/// subcommand path of `command`.
fn with_completers(command: clap::Command, path: &str) -> clap::Command {
    // In `scale`, the target is followed by `=<replicas>`.
    let end = if path == "scale" { "=" } else { "" };
    let complete = |arg: clap::Arg| {
        let value = arg.get_value_names().and_then(|names| names.first());
        match value.and_then(|value| names(path, value, arg.is_positional())) {
            Some(names) => arg.add(ArgValueCompleter::new(move |typed: &OsStr| {
                candidates(names, end, typed)
            })),
            None => arg,
        }
    };

    let below = |command: clap::Command| {
        let path = format!("{path} {}", command.get_name());
        with_completers(command, path.trim_start())
    };
    command.mut_args(complete).mut_subcommands(below)
}

/// Returns the kinds of names that an argument accepts, based on its command and value name.
fn names(path: &str, value: &str, is_positional: bool) -> Option<&'static [CompletionKind]> {
    use CompletionKind as N;
    let of_noun = || -> Option<&'static [CompletionKind]> {
        match path.split(' ').next() {
            Some("config") => Some(&[N::Configs]),
            Some("context") => Some(&[N::Contexts]),
            Some("network") => Some(&[N::Networks]),
            Some("notify") => Some(&[N::Receivers]),
            Some("secret") => Some(&[N::Secrets]),
            Some("token") => Some(&[N::Tokens]),
            _ => None,
        }
    };

    match (path, value) {
        // These commands create a new name, so there is nothing to complete.
        ("network create" | "notify add", _) | ("token issue" | "context export", "NAME") => None,
        ("status" | "ps" | "restart" | "stop" | "start", "TARGET") => {
            Some(&[N::Deployments, N::Services])
        }
        ("exec" | "forward", "TARGET") => Some(&[N::Services, N::Replicas]),
        (_, "TARGET") => Some(&[N::Services]),
        (_, "DEPLOYMENT" | "DEPLOYMENTS") | ("get deployment", "NAME") => Some(&[N::Deployments]),
        (_, "REPLICA") | ("get replica", "ID") => Some(&[N::Replicas]),
        (_, "NODE") => Some(&[N::Nodes]),
        ("", "NAME") => Some(&[N::Contexts]),
        _ if !is_positional => None,
        (_, "HOSTNAME") => Some(&[N::Nodes]),
        (_, "DOMAIN") => Some(&[N::Domains]),
        (_, "VOLUME") => Some(&[N::Volumes]),
        (_, "CODE") => Some(&[N::Codes]),
        ("registry logout", _) => Some(&[N::Registries]),
        (_, "NAME") => of_noun(),
        _ => None,
    }
}

/// Returns the names that start with `typed`, each followed by `end`. Returns none if the cluster
/// does not respond in time.
fn candidates(names: &[CompletionKind], end: &str, typed: &OsStr) -> Vec<CompletionCandidate> {
    let typed = typed.to_string_lossy();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let (Ok(runtime), Some(global)) = (runtime, global()) else {
        return Vec::new();
    };

    let mut found = BTreeSet::new();
    for names in names {
        let listed = runtime.block_on(async {
            let listed = tokio::time::timeout(TIMEOUT, listed(*names, &global)).await;
            listed.map_or_else(|_| Vec::new(), Result::unwrap_or_default)
        });
        found.extend(listed);
    }

    let found = found.into_iter().filter(|name| name.starts_with(&*typed));
    found
        .map(|name| CompletionCandidate::new(name + end))
        .collect()
}

/// Parses the global flags of the line being completed, since they may select another cluster.
fn global() -> Option<Global> {
    let words: Vec<OsString> = std::env::args_os()
        .skip_while(|word| word != "--")
        .skip(1)
        .collect();
    let command = Cli::command().ignore_errors(true);
    let matches = command.try_get_matches_from(words).ok()?;
    Global::from_arg_matches(&matches).ok()
}

async fn listed(names: CompletionKind, global: &Global) -> Result<Vec<String>, Failure> {
    let file = |kind: &str| messages::FileRequest {
        kind: kind.to_owned(),
        ..messages::FileRequest::default()
    };
    let read = messages::ReadRequest { consistent: false };
    let status = messages::StatusRequest::default();

    Ok(match names {
        CompletionKind::Codes => names_of(ErrorCode::ALL, |code| code.as_str()),
        CompletionKind::Contexts => names_of(Contexts::of_user().list()?.contexts, |row| row.name),
        CompletionKind::Deployments => {
            let mut rows = client(global)?.status(status).await?.deployments;
            rows.retain(|row| row.is_listed());
            names_of(rows, |row| row.name)
        }
        CompletionKind::Services => {
            let rows = client(global)?.status(status).await?.replicas;
            names_of(rows, |row| format!("{}/{}", row.deployment, row.service))
        }
        CompletionKind::Replicas => {
            let rows = client(global)?.status(status).await?.replicas;
            names_of(rows, |row| row.id)
        }
        CompletionKind::Domains => {
            let rows = client(global)?.status(status).await?.routes;
            names_of(rows, |row| row.domain)
        }
        CompletionKind::Nodes => {
            let rows = client(global)?.status_of_member(read).await?.nodes;
            names_of(rows, |row| row.hostname)
        }
        CompletionKind::Networks => {
            let rows = client(global)?.networks(read).await?.networks;
            names_of(rows, |row| row.name)
        }
        CompletionKind::Receivers => {
            let rows = client(global)?.receivers(read).await?.receivers;
            names_of(rows, |row| row.name)
        }
        CompletionKind::Registries => {
            let rows = client(global)?.registries(read).await?.registries;
            names_of(rows, |row| row.registry)
        }
        CompletionKind::Tokens => {
            let rows = client(global)?.tokens(read).await?.tokens;
            names_of(rows, |row| row.name)
        }
        CompletionKind::Secrets => {
            let rows = client(global)?.files(file("secret")).await?.files;
            names_of(rows, |row| row.name)
        }
        CompletionKind::Configs => {
            let rows = client(global)?.files(file("config")).await?.files;
            names_of(rows, |row| row.name)
        }
        CompletionKind::Volumes => {
            let rows = client(global)?.volumes(read).await?.volumes;
            names_of(rows, |row| format!("{}/{}", row.deployment, row.volume))
        }
    })
}

fn names_of<R, N: ToString>(
    rows: impl IntoIterator<Item = R>,
    name: impl Fn(R) -> N,
) -> Vec<String> {
    rows.into_iter().map(|row| name(row).to_string()).collect()
}
