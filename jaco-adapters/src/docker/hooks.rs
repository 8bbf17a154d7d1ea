//! Runs commands in a container: its `post_start` and `pre_stop` hooks, and its health check.

use std::collections::BTreeMap;
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::exec::{StartExecOptions, StartExecResults};
use bollard::models::ExecConfig;
use bollard::query_parameters::InspectContainerOptions;
use futures::StreamExt;
use jaco_core::manifest::spec::Hook;
use jaco_core::ports::RuntimeError;

use super::convert::environment;
use super::engine::{DockerEngine, LONG_TIMEOUT, SHORT_TIMEOUT, no_answer};
use super::error::DockerFailure;

/// Maximum length of the hook output quoted in an error.
const MAX_QUOTED_CHARS: usize = 400;
/// The engine's defaults for a health check.
const DEFAULT_SHELL: [&str; 2] = ["/bin/sh", "-c"];
const DEFAULT_CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a hook to completion. A non-zero exit status is an error that quotes the hook's output.
pub(super) async fn run(
    engine: &DockerEngine,
    container: &str,
    hook: &Hook,
    deadline: Duration,
) -> Result<(), RuntimeError> {
    match execute(engine, container, hook, deadline).await? {
        (None | Some(0), _) => Ok(()),
        (Some(status), output) => Err(RuntimeError::Refused(format!(
            "{} exited with status {status}: {}",
            name(hook),
            output.trim()
        ))),
    }
}

/// Runs the health check that the engine has for a container, which may come from its image.
pub(super) async fn check_health(
    engine: &DockerEngine,
    container: &str,
) -> Result<bool, RuntimeError> {
    let docker = engine.client().await?.docker;
    let inspection = docker.inspect_container(container, None::<InspectContainerOptions>);
    let config = engine.within(SHORT_TIMEOUT, inspection).await?.config;
    let config = config.unwrap_or_default();
    let check = config.healthcheck.unwrap_or_default();
    let shell = config.shell.filter(|shell| !shell.is_empty());
    let shell = shell.unwrap_or_else(|| DEFAULT_SHELL.map(str::to_owned).to_vec());
    let command = match check.test.as_deref().and_then(<[String]>::split_first) {
        Some((kind, words)) if kind == "CMD" => words.to_vec(),
        Some((kind, script)) if kind == "CMD-SHELL" => [&shell, script].concat(),
        _ => return Ok(false),
    };
    let hook = Hook {
        command,
        user: None,
        privileged: false,
        working_dir: None,
        environment: BTreeMap::new(),
    };
    let timeout = check.timeout.and_then(|nanos| u64::try_from(nanos).ok());
    let timeout = timeout.filter(|nanos| *nanos > 0);
    let timeout = timeout.map_or(DEFAULT_CHECK_TIMEOUT, Duration::from_nanos);
    let (status, _) = execute(engine, container, &hook, timeout).await?;
    Ok(status == Some(0))
}

/// Returns the exit status of a command, and the end of its output.
///
/// A container can be killed for a failure, so a slow engine gets the long timeout.
pub(super) async fn execute(
    engine: &DockerEngine,
    container: &str,
    hook: &Hook,
    deadline: Duration,
) -> Result<(Option<i64>, String), RuntimeError> {
    let docker = engine.client().await?.docker;
    let exec = engine
        .within(LONG_TIMEOUT, docker.create_exec(container, config(hook)))
        .await?;
    let options = StartExecOptions::default();
    let output = tokio::time::timeout(deadline, async {
        match docker.start_exec(&exec.id, Some(options)).await? {
            StartExecResults::Attached { output, .. } => tail(output).await,
            StartExecResults::Detached => Ok(String::new()),
        }
    })
    .await;
    let ended = engine
        .within(LONG_TIMEOUT, docker.inspect_exec(&exec.id))
        .await?;

    match output {
        Ok(output) => Ok((ended.exit_code, output.map_err(DockerFailure::from)?)),
        // The engine has not started the command, so the delay is its own.
        Err(_) if ended.pid.unwrap_or(0) == 0 => Err(no_answer(deadline).into()),
        Err(_) => Err(RuntimeError::Refused(format!(
            "{} did not finish within {} s",
            name(hook),
            deadline.as_secs()
        ))),
    }
}

fn config(hook: &Hook) -> ExecConfig {
    ExecConfig {
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        cmd: Some(hook.command.clone()),
        user: hook.user.clone(),
        privileged: Some(hook.privileged),
        working_dir: hook.working_dir.clone(),
        env: Some(environment(&hook.environment)),
        ..Default::default()
    }
}

/// Reads the output to the end and returns its last part.
async fn tail(
    mut output: impl futures::Stream<Item = Result<LogOutput, Error>> + Unpin,
) -> Result<String, Error> {
    let mut kept = Vec::new();
    let mut is_cut = false;
    while let Some(chunk) = output.next().await {
        kept.extend_from_slice(&chunk?.into_bytes());
        let excess = kept.len().saturating_sub(MAX_QUOTED_CHARS);
        kept.drain(..excess);
        is_cut |= excess > 0;
    }

    // The first word may be the rest of a secret, which redaction would not recognize.
    let words = kept.iter().position(u8::is_ascii_whitespace);
    let start = if is_cut {
        words.unwrap_or(kept.len())
    } else {
        0
    };
    Ok(String::from_utf8_lossy(&kept[start..]).into_owned())
}

fn name(hook: &Hook) -> String {
    let command = hook.command.first().map_or("", String::as_str);
    format!("hook {command:?}")
}
