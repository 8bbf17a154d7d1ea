//! Runs commands on hosts through the system's `ssh`, with its configuration, agent and jump hosts.

use std::process::{Output, Stdio};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::health::doctor::Finding;
use jaco_core::provision::{Facts, HostInspection, InspectedHost};
use jaco_core::shell;
use serde::de::DeserializeOwned;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::clock::now;

/// The script that runs on the remote host.
const SCRIPT: &str = include_str!("host.sh");
/// Shell snippet that runs its arguments as root.
const AS_ROOT: &str = "[ \"$(id -u)\" = 0 ] && exec \"$@\"; \
                       sudo -n true 2>/dev/null || exit 77; exec sudo -n \"$@\"";
/// Shell snippet that reads the script from standard input and leaves the remaining input for it.
/// Passing the script as an argument would make `sudo` log all of it on every call.
const READ: &str = "length=$1; shift; \
                    eval \"$(dd bs=1 count=\"$length\" 2>/dev/null)\"";
/// Exit code of [`AS_ROOT`] when it cannot become root.
const NOT_ROOT: i32 = 77;
/// Exit code of `ssh` when the connection fails.
const NO_CONNECTION: i32 = 255;

/// A host that is reached over SSH.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    url: String,
}

impl Host {
    /// Creates a host from an `ssh://` URL.
    pub(crate) fn new(url: &str) -> Self {
        Self {
            url: url.to_owned(),
        }
    }

    /// Returns the host's URL without the scheme, for display.
    pub(crate) fn name(&self) -> &str {
        self.url.trim_start_matches("ssh://")
    }

    /// Returns the `ssh://` URL, as stored in a context.
    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Collects facts about the host without changing it.
    pub(crate) async fn visit(&self) -> InspectedHost {
        let begin = now();
        let answer = match self.call(&["facts"], &[]).await {
            Err(error) => HostInspection::Unreachable(format!("cannot run `ssh`: {error}")),
            Ok(output) if output.status.code() == Some(NOT_ROOT) => HostInspection::NotRoot,
            Ok(output) if output.status.success() => {
                let text = String::from_utf8_lossy(&output.stdout);
                HostInspection::Host(Box::new(Facts::parse(&text)))
            }
            Ok(output) => HostInspection::Unreachable(self.last_error_line(&output)),
        };

        InspectedHost {
            target: self.name().to_owned(),
            begin,
            end: now(),
            answer,
        }
    }

    /// Runs a function of the script with `input` on standard input. Returns its output, or a
    /// finding that describes the failure.
    pub(crate) async fn run(&self, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>, Finding> {
        let output = self.call(arguments, input).await;
        let failed = |problem: String| {
            let again = "fix the cause, then run the same command again";
            Finding::on(self.name(), problem, again)
        };
        let output = output.map_err(|error| failed(format!("cannot run `ssh`: {error}")))?;

        if output.status.success() {
            return Ok(output.stdout);
        }
        if output.status.code() == Some(NO_CONNECTION) {
            let problem = format!("the connection was lost: {}", self.last_error_line(&output));
            return Err(Finding::on(
                self.name(),
                problem,
                "run the same command again",
            ));
        }

        let step = match arguments[0] {
            "engine" => "cannot install Docker Engine",
            "install" => "cannot install JACO",
            "purge" => "cannot remove JACO",
            _ => "a command failed",
        };
        Err(match serde_json::from_slice::<Error>(&output.stdout) {
            // The hint for this code refers to manifests, which does not apply here.
            Ok(error) if error.code == ErrorCode::ValidationFailed => failed(error.message),
            Ok(error) => Finding::on(self.name(), error.to_string(), error.code.hint()),
            Err(_) => failed(format!("{step}: {}", self.last_error_line(&output))),
        })
    }

    /// Runs `jaco` on the host and parses its JSON output.
    pub(crate) async fn jaco<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T, Finding> {
        self.read(&[&["jaco_json"], arguments].concat()).await
    }

    /// Runs a function of the script and parses its JSON output.
    pub(crate) async fn read<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T, Finding> {
        let output = self.run(arguments, &[]).await?;
        serde_json::from_slice(&output).map_err(|error| {
            let problem = format!("`{}` printed invalid JSON: {error}", arguments.join(" "));
            Finding::on(
                self.name(),
                problem,
                "install the same version on all machines",
            )
        })
    }

    async fn call(&self, arguments: &[&str], input: &[u8]) -> std::io::Result<Output> {
        let length = SCRIPT.len().to_string();
        let program = ["sh", "-c", AS_ROOT, "sh", "sh", "-c", READ, "jaco", &length];
        let line: Vec<String> = program
            .iter()
            .chain(arguments)
            .map(|word| shell::quote(word))
            .collect();

        let mut child = Command::new("ssh")
            // Disable prompts: with concurrent connections, the user could not tell which host is
            // prompting.
            .args(["-o", "BatchMode=yes", "-o", "ConnectTimeout=15"])
            // Time out after a minute if the host stops responding.
            .args([
                "-o",
                "ServerAliveInterval=15",
                "-o",
                "ServerAliveCountMax=4",
            ])
            .arg(&self.url)
            .arg(line.join(" "))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;

        let stdin = child.stdin.take();
        let write = async {
            if let Some(mut stdin) = stdin {
                // Ignore write errors: a command that stops reading reports its own error.
                let _ = stdin.write_all(SCRIPT.as_bytes()).await;
                let _ = stdin.write_all(input).await;
            }
        };
        let (output, ()) = tokio::join!(child.wait_with_output(), write);
        output
    }

    /// Returns the last line of standard error, without the `ssh:` and host prefixes.
    fn last_error_line(&self, output: &Output) -> String {
        let text = String::from_utf8_lossy(&output.stderr);
        let last = text.lines().rev().find(|line| !line.trim().is_empty());
        let Some(last) = last.map(str::trim) else {
            return output.status.to_string();
        };
        let last = last.strip_prefix("ssh: ").unwrap_or(last);
        let own = last.strip_prefix(self.name());
        own.and_then(|rest| rest.strip_prefix(": "))
            .unwrap_or(last)
            .to_owned()
    }
}
