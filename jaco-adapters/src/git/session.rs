//! Runs `git` with the credentials of one source, and with limits on time, memory and disk.

use std::fmt::Display;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use jaco_core::cluster::sources::{GitSource, SourceFailure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tempfile::{NamedTempFile, TempDir};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::transport::outbound_proxy::OutboundProxy;

const FETCH_DEADLINE: Duration = Duration::from_secs(90);
/// The limit for other commands. A server that hangs delays other sources by this much.
const DEADLINE: Duration = Duration::from_secs(20);
/// Maximum size of a listing. That of a tree then has about 300,000 files.
const MAX_OUTPUT: u64 = 32 << 20;
const MAX_ERROR_OUTPUT: u64 = 64 << 10;
const MAX_REASON: usize = 400;
/// The shell's exit code for a program that does not exist.
const NOT_INSTALLED: i32 = 127;

/// Limits each file to 512 MiB, and the memory to 1 GiB. `unpackLimit` keeps a download in one
/// file. A redirect could take the password to another host.
const LIMITED_GIT: &str = "ulimit -f 1048576; ulimit -d 1048576; exec git -c fetch.unpackLimit=1 \
    -c pack.threads=1 -c maintenance.auto=false -c http.followRedirects=false \"$@\"";

/// Uses only the source's key, and trusts only its host keys.
const SSH: &str = "ssh -F none -oBatchMode=yes -oConnectTimeout=10 -oIdentitiesOnly=yes \
    -oStrictHostKeyChecking=yes -oGlobalKnownHostsFile=none -oUpdateHostKeys=no \
    -oUserKnownHostsFile=\"$HOST_KEYS\" -i \"$KEY\"";

/// The variables that `git` inherits from the daemon.
const INHERITED: [&str; 2] = ["PATH", "GIT_SSL_CAINFO"];

pub(super) struct GitSession {
    pub(super) repository: Arc<TempDir>,
    /// The files for SSH, by the variable that names each.
    files: Vec<(&'static str, NamedTempFile)>,
    authorization: Option<String>,
}

/// Kills `git` and its helpers, such as `ssh`, unless it has ended.
struct GitProcess(tokio::process::Child);

impl Drop for GitProcess {
    fn drop(&mut self) {
        if let Some(id) = self.0.id().and_then(|id| i32::try_from(id).ok()) {
            let _ = killpg(Pid::from_raw(id), Signal::SIGKILL);
        }
    }
}

impl GitSession {
    pub(super) fn new(
        downloads: &Path,
        keys: &Path,
        source: &GitSource,
        credential: Option<&[u8]>,
    ) -> io::Result<Self> {
        let mut session = Self {
            repository: Arc::new(TempDir::new_in(downloads)?),
            files: Vec::new(),
            authorization: None,
        };

        match (credential, &source.username) {
            (None, _) => {}
            (Some(password), Some(user)) => {
                let pair = BASE64_STANDARD.encode([user.as_bytes(), b":", password].concat());
                session.authorization = Some(format!("Authorization: Basic {pair}"));
            }
            (Some(key), None) => {
                for (variable, text) in [("KEY", key), ("HOST_KEYS", source.host_keys.as_bytes())] {
                    let mut file = NamedTempFile::new_in(keys)?;
                    file.write_all(&[text, b"\n"].concat())?;
                    session.files.push((variable, file));
                }
            }
        }
        Ok(session)
    }

    /// Runs a command, and returns its output.
    pub(super) async fn run(&self, arguments: &[&str]) -> Result<String, SourceFailure> {
        let mut command = tokio::process::Command::from(git(self.repository.path()));
        command
            .args(arguments)
            .envs(
                self.files
                    .iter()
                    .map(|(variable, file)| (variable, file.path())),
            )
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0);
        if let Some(header) = &self.authorization {
            // Unlike an argument, a variable is hidden from other users.
            command
                .env("GIT_CONFIG_COUNT", "1")
                .env("GIT_CONFIG_KEY_0", "http.extraHeader")
                .env("GIT_CONFIG_VALUE_0", header);
        }

        let deadline = match arguments {
            ["fetch", ..] => FETCH_DEADLINE,
            _ => DEADLINE,
        };
        let mut process = GitProcess(command.spawn().map_err(failure)?);
        let output = read_at_most(process.0.stdout.take(), MAX_OUTPUT);
        let errors = read_at_most(process.0.stderr.take(), MAX_ERROR_OUTPUT);
        let ended = async { tokio::try_join!(output, errors, process.0.wait()) };
        let (output, errors, status) = tokio::time::timeout(deadline, ended)
            .await
            .map_err(|_| failure(format!("git took more than {} s", deadline.as_secs())))?
            .map_err(failure)?;

        match status.code() {
            Some(0) => Ok(output),
            Some(NOT_INSTALLED) => Err(failure(
                "git is not installed; run `apt-get install git` on every node",
            )),
            _ if errors.is_empty() => Err(failure(format!("git ended with {status}"))),
            _ => Err(failure(explain(&errors))),
        }
    }
}

/// Returns git's errors as one line, or advice in place of those that mislead.
fn explain(errors: &str) -> String {
    let advice = if errors.contains("could not read Username") {
        "the server rejected the login; check --username and its token"
    } else if errors.contains("returned error: 30") {
        "the server redirects; use the final URL, which usually ends in .git"
    } else if errors.contains("Permission denied (publickey") {
        "the server rejected the key; add it as a deploy key, and check that it has no passphrase"
    } else if errors.contains("Host key verification failed") {
        "the server's key is not the trusted one; if it was replaced, update your known_hosts and \
         repeat `jaco source add`"
    } else if errors.contains("mismatched algorithms") {
        "repositories in the SHA-256 format are not supported"
    } else if errors.contains("does not support shallow") {
        "the server offers only static files; use git's smart HTTP protocol, or SSH"
    } else {
        return Vec::from_iter(errors.split_whitespace()).join(" ");
    };

    advice.to_owned()
}

/// Returns the command for a repository. No configuration of the host applies to it.
pub(super) fn git(repository: &Path) -> Command {
    let inherited = INHERITED
        .into_iter()
        .filter_map(|name| Some((name, std::env::var_os(name)?)));

    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", LIMITED_GIT, "git"])
        .current_dir(repository)
        .stdin(Stdio::null())
        .env_clear()
        .envs(inherited)
        .envs(OutboundProxy::from_environment().variables())
        .env("GIT_DIR", ".")
        .env("GIT_CONFIG_NOSYSTEM", "1")
        .env("GIT_TERMINAL_PROMPT", "0")
        .env("GIT_ALLOW_PROTOCOL", "https:http:ssh:git")
        .env("GIT_SSH_COMMAND", SSH);
    command
}

async fn read_at_most(pipe: Option<impl AsyncRead + Unpin>, limit: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(limit + 1).read_to_end(&mut bytes).await?;
    }

    if bytes.len() as u64 > limit {
        return Err(io::Error::other(format!(
            "git printed more than {limit} bytes"
        )));
    }
    Ok(String::from_utf8_lossy_owned(bytes))
}

pub(super) fn failure(reason: impl Display) -> SourceFailure {
    SourceFailure::Unreachable(format!(
        "cannot read the branch: {:.MAX_REASON$}",
        reason.to_string()
    ))
}
