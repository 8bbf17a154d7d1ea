//! Hosts that the system's `ssh` logs in to, with its configuration, agent and jump hosts.

use std::process::{Output, Stdio};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::provision::{Facts, HostInspection, Visit};
use jaco_core::view::doctor::Finding;
use serde::de::DeserializeOwned;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::wiring::now;

/// What runs there.
const SCRIPT: &str = include_str!("host.sh");
/// Runs what follows as root.
const AS_ROOT: &str = "[ \"$(id -u)\" = 0 ] && exec \"$@\"; \
                       sudo -n true 2>/dev/null || exit 77; exec sudo -n \"$@\"";
/// Reads the script from standard input, and leaves the rest to it. As an argument, `sudo` would
/// log all of it each time.
const READ: &str = "length=$1; shift; \
                    eval \"$(dd bs=1 count=\"$length\" 2>/dev/null)\"";
/// Its exit code if that is not possible.
const NOT_ROOT: i32 = 77;
/// How `ssh` says that it did not get there.
const NO_CONNECTION: i32 = 255;

/// One host.
#[derive(Clone, Debug)]
pub(super) struct Host {
    url: String,
}

impl Host {
    /// Takes a URL as a context has it.
    pub(super) fn new(url: &str) -> Self {
        Self {
            url: url.to_owned(),
        }
    }

    /// As the operator calls it.
    pub(super) fn name(&self) -> &str {
        self.url.trim_start_matches("ssh://")
    }

    /// As a context has it.
    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Looks at the host, and changes nothing.
    pub(super) async fn visit(&self) -> Visit {
        let begin = now();
        let answer = match self.call(&["facts"], &[]).await {
            Err(error) => HostInspection::Unreachable(format!("cannot run `ssh`: {error}")),
            Ok(output) if output.status.code() == Some(NOT_ROOT) => HostInspection::NotRoot,
            Ok(output) if output.status.success() => {
                let text = String::from_utf8_lossy(&output.stdout);
                HostInspection::Host(Box::new(Facts::parse(&text)))
            }
            Ok(output) => HostInspection::Unreachable(self.complaint(&output)),
        };
        Visit {
            target: self.name().to_owned(),
            begin,
            end: now(),
            answer,
        }
    }

    /// Runs a function of the script with what it reads. A failure is told as what is wrong there.
    pub(super) async fn run(&self, words: &[&str], input: &[u8]) -> Result<Vec<u8>, Finding> {
        let output = self.call(words, input).await;
        let failed = |problem: String| {
            let again = "correct that, then run the same command again";
            Finding::on(self.name(), problem, again)
        };
        let output = output.map_err(|error| failed(format!("cannot run `ssh`: {error}")))?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        if output.status.code() == Some(NO_CONNECTION) {
            let problem = format!("the connection was lost: {}", self.complaint(&output));
            return Err(Finding::on(
                self.name(),
                problem,
                "run the same command again",
            ));
        }
        let step = match words[0] {
            "engine" => "Docker Engine cannot be installed",
            "install" => "JACO cannot be installed",
            "purge" => "JACO cannot be removed",
            _ => "a command failed",
        };
        Err(match serde_json::from_slice::<Error>(&output.stdout) {
            // Its hint is about manifests.
            Ok(error) if error.code == ErrorCode::ValidationFailed => failed(error.message),
            Ok(error) => Finding::on(self.name(), error.to_string(), error.code.hint()),
            Err(_) => failed(format!("{step}: {}", self.complaint(&output))),
        })
    }

    /// Runs `jaco` there, for its document.
    pub(super) async fn jaco<T: DeserializeOwned>(&self, words: &[&str]) -> Result<T, Finding> {
        self.read(&[&["jaco_json"], words].concat()).await
    }

    /// Runs a function of the script, for the document that it gives.
    pub(super) async fn read<T: DeserializeOwned>(&self, words: &[&str]) -> Result<T, Finding> {
        let told = self.run(words, &[]).await?;
        serde_json::from_slice(&told).map_err(|error| {
            let problem = format!("`{}` gave no document: {error}", words.join(" "));
            Finding::on(self.name(), problem, "install the same version everywhere")
        })
    }

    async fn call(&self, words: &[&str], input: &[u8]) -> std::io::Result<Output> {
        let length = SCRIPT.len().to_string();
        let program = ["sh", "-c", AS_ROOT, "sh", "sh", "-c", READ, "jaco", &length];
        let line: Vec<String> = program.iter().chain(words).map(|it| quoted(it)).collect();
        let mut child = Command::new("ssh")
            // With several at once, nobody would know who asks.
            .args(["-o", "BatchMode=yes", "-o", "ConnectTimeout=15"])
            // A host that goes silent later is given up after a minute.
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
                // Who does not read it says why.
                let _ = stdin.write_all(SCRIPT.as_bytes()).await;
                let _ = stdin.write_all(input).await;
            }
        };
        let (output, ()) = tokio::join!(child.wait_with_output(), write);
        output
    }

    /// The last that a command said of its failure, without who says it of whom.
    fn complaint(&self, output: &Output) -> String {
        let text = String::from_utf8_lossy(&output.stderr);
        let last = text.lines().rev().find(|line| !line.trim().is_empty());
        let Some(last) = last.map(str::trim) else {
            return output.status.to_string();
        };
        let last = last.strip_prefix("ssh: ").unwrap_or(last);
        let own = last.strip_prefix(self.name());
        own.and_then(|it| it.strip_prefix(": "))
            .unwrap_or(last)
            .to_owned()
    }
}

/// A word of a shell's line.
fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', "'\\''"))
}
