//! Builds an image with the node's `docker` command, which uses BuildKit if buildx is installed.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{env, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bollard::query_parameters::TagImageOptionsBuilder;
use futures::future::try_join3;
use jaco_core::cluster::builds::{BuildLimits, BuildTrace};
use jaco_core::images::build_inputs::FULL_METADATA;
use jaco_core::images::building::{MAX_CONTEXT_BYTES, NO_ATTESTATIONS, NodeBuild};
use jaco_core::images::layers::ImageOffer;
use jaco_core::images::view::image_transfer::ImageEvent;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{Archive, ImageEvents, RegistryLogin};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};

use super::engine::{ApiVersion, DockerEngine, SHORT_TIMEOUT};
use super::files::FileStore;
use super::launch::HelperLauncher;
use super::{build_limits, images, layers};
use crate::transport::outbound_proxy::OutboundProxy;

/// Maximum length of a line of output, in bytes. Longer ones are split.
const MAX_LINE: u64 = 16 << 10;
/// The API of Engine 23, whose BuildKit is the first to honour `--cgroup-parent`.
const LIMITS_SINCE: ApiVersion = ApiVersion(1, 42);
/// The time that the engine needs to release the files of a cancelled step.
const CANCEL_DELAY: Duration = Duration::from_secs(2);
/// The words of both builders for a step that the kernel has killed.
const KILLED: [&str; 2] = ["code: 137", "cannot allocate memory"];
/// The cause and the remedy for a node without buildx.
const NO_BUILDX: &str = "this node has no buildx, which BuildKit needs; run `apt-get install \
                         docker-buildx` there, or `apt-get install docker-buildx-plugin` if Docker \
                         is from docker.com";

/// The `docker` of this node, with a private folder for its settings.
struct DockerProgram<'a> {
    engine: &'a DockerEngine,
    launcher: Option<&'a HelperLauncher>,
    socket: &'a str,
    home: &'a Path,
}

/// Builds an image, and names it after its ID.
pub(super) async fn build(
    engine: &DockerEngine,
    files: &FileStore,
    launcher: Option<&HelperLauncher>,
    build: &NodeBuild,
    logins: &[RegistryLogin],
    context: Box<dyn Archive>,
    events: &dyn ImageEvents,
) -> Result<ImageOffer, RuntimeError> {
    let temporary = build.temporary_name();
    images::check_reference(&temporary)?;
    let failed = |error: io::Error| RuntimeError::Refused(error.to_string());

    let home = files.private_folder().map_err(failed)?;
    let settings_file = home.path().join("config.json");
    tokio::fs::write(settings_file, settings(logins))
        .await
        .map_err(failed)?;

    let program = DockerProgram {
        engine,
        launcher,
        socket: engine.socket()?,
        home: home.path(),
    };
    let has_buildx = program.output(&["buildx", "version"]).await.is_some();
    if !has_buildx {
        let warning = format!("warning: {NO_BUILDX}");
        events.send(ImageEvent::Output(warning)).await;
    }

    let built = match build.options.limits() {
        Some(limits) => {
            program
                .run_limited(build, &limits, has_buildx, context, events)
                .await
        }
        None => run(program.build_command(build), context, events).await,
    };
    built.map_err(|error| RuntimeError::Refused(failure_reason(&error, has_buildx)))?;

    let image = layers::inspect(engine, &temporary).await?;
    let name = build.image_name(&image.id);
    let (repository, tag) = name.split_once(':').expect("a built name has a tag");
    let options = TagImageOptionsBuilder::new()
        .repo(repository)
        .tag(tag)
        .build();
    let docker = engine.client().await?.docker;
    engine
        .within(SHORT_TIMEOUT, docker.tag_image(&temporary, Some(options)))
        .await?;
    images::remove(engine, &temporary).await?;

    Ok(ImageOffer::new(&name, image))
}

/// Returns the text of a failure, with the remedy if the Dockerfile needs the missing plugin.
fn failure_reason(error: &io::Error, has_buildx: bool) -> String {
    let reason = error.to_string();

    if !has_buildx && reason.to_lowercase().contains("buildkit") {
        format!("{}; {NO_BUILDX}", reason.trim_end_matches('.'))
    } else {
        reason
    }
}

/// Returns the `config.json` of the command.
fn settings(logins: &[RegistryLogin]) -> String {
    let auths = logins.iter().map(|login| {
        let pair = format!("{}:{}", login.username, &*login.password);
        (&login.server, json!({"auth": BASE64_STANDARD.encode(pair)}))
    });
    let plugins = env::var("DOCKER_CONFIG").map(|folder| format!("{folder}/cli-plugins"));

    // The engine passes these to each step, and keeps them out of the image and its cache key.
    let proxy = OutboundProxy::from_environment();
    let proxy =
        json!({"httpProxy": proxy.http, "httpsProxy": proxy.https, "noProxy": proxy.except});

    let settings = json!({
        "proxies": {"default": proxy},
        "auths": auths.collect::<BTreeMap<_, _>>(),
        "cliPluginsExtraDirs": Vec::from_iter(plugins),
    });
    settings.to_string()
}

impl DockerProgram<'_> {
    fn command(&self) -> Command {
        let mut command = Command::new("docker");

        // The daemon's environment can hold the state key.
        command
            .env_clear()
            .envs(env::var_os("PATH").map(|path| ("PATH", path)))
            .envs(OutboundProxy::from_environment().variables())
            .env("HOME", self.home)
            .env("DOCKER_CONFIG", self.home)
            .env("DOCKER_HOST", format!("unix://{}", self.socket))
            .current_dir(self.home)
            .kill_on_drop(true);
        command
    }

    fn build_command(&self, build: &NodeBuild) -> Command {
        let mut command = self.command();

        command
            .env(NO_ATTESTATIONS, "1")
            .envs(build.options.environment())
            .args(["build", "--force-rm"])
            .arg(format!("--tag={}", build.temporary_name()))
            .arg(format!("--file={}", build.dockerfile))
            .args(build.options.flags())
            .arg("-");
        command
    }

    /// Returns the output of a command that succeeds.
    async fn output(&self, arguments: &[&str]) -> Option<Vec<u8>> {
        let output = self.command().args(arguments).output().await.ok()?;

        output.status.success().then_some(output.stdout)
    }

    async fn run_limited(
        &self,
        build: &NodeBuild,
        limits: &BuildLimits,
        has_buildx: bool,
        context: Box<dyn Archive>,
        events: &dyn ImageEvents,
    ) -> io::Result<()> {
        let mut command = self.build_command(build);
        let memory = build_limits::memory(limits)?;
        let metadata = self.home.join("metadata.json");
        let client = self.engine.client().await;

        if let Some(launcher) = self.launcher
            && client.is_ok_and(|client| client.version >= LIMITS_SINCE)
            && has_buildx
        {
            let group = build_limits::ensure_group(launcher, memory).await?;
            command
                .envs([FULL_METADATA])
                .args(["--cgroup-parent", &group, "--metadata-file"])
                .arg(&metadata);
        } else {
            let notice = "Using the classic builder; BuildKit needs buildx and Docker Engine 23";
            events.send(ImageEvent::Output(notice.to_owned())).await;
            command
                .env("DOCKER_BUILDKIT", "0")
                .args(build_limits::classic_flags(memory));
        }

        let built = tokio::select! {
            built = run(command, context, events) => built,
            error = build_limits::exceeded(self.engine, limits) => Err(error),
        };
        let is_full = built
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::StorageFull);
        let kept = if is_full { 0 } else { limits.cache_size() };
        if is_full {
            tokio::time::sleep(CANCEL_DELAY).await;
        }
        // buildx has renamed the flag, and Docker without buildx has only the second.
        for flag in ["--reserved-space", "--keep-storage"] {
            let limit = format!("{flag}={kept}");
            if self
                .output(&["builder", "prune", "--force", &limit])
                .await
                .is_some()
            {
                break;
            }
        }

        if let Ok(metadata) = tokio::fs::read(metadata).await
            && let Some(image) = self
                .output(&["image", "inspect", &build.temporary_name()])
                .await
            && let Some(trace) = BuildTrace::parse(&metadata, &image)
        {
            events.trace(trace).await;
        }
        built.map_err(|error| match error.kind() {
            io::ErrorKind::OutOfMemory => io::Error::other(format!(
                "a step was killed at the limit of {} MiB of memory; see --build-memory",
                memory >> 20
            )),
            _ => error,
        })
    }
}

/// A running `docker build`. Dropping it kills the command and its plugin, which cancels the build.
struct BuildProcess(Child);

impl Drop for BuildProcess {
    fn drop(&mut self) {
        if let Some(id) = self.0.id() {
            let _ = killpg(Pid::from_raw(id.cast_signed()), Signal::SIGKILL);
        }
    }
}

async fn run(
    mut command: Command,
    context: Box<dyn Archive>,
    events: &dyn ImageEvents,
) -> io::Result<()> {
    let spawned = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn();
    let mut process = BuildProcess(spawned.map_err(|error| {
        io::Error::other(format!(
            "cannot run `docker`: {error}; install it on the node"
        ))
    })?);

    let child = &mut process.0;
    let stdout = child.stdout.take().expect("stdout was configured as piped");
    let stderr = child.stderr.take().expect("stderr was configured as piped");
    let input = feed(context, &mut child.stdin);
    let ((), _, last) = try_join3(input, forward(stdout, events), forward(stderr, events)).await?;

    if !child.wait().await?.success() {
        let is_killed = KILLED.iter().any(|words| last.contains(words));
        let kind = if is_killed {
            io::ErrorKind::OutOfMemory
        } else {
            io::ErrorKind::Other
        };
        return Err(io::Error::new(
            kind,
            format!("`docker build` failed: {last}"),
        ));
    }
    Ok(())
}

/// Writes the context. After an error, the input stays open, so that no partial context is built.
async fn feed(mut context: Box<dyn Archive>, input: &mut Option<ChildStdin>) -> io::Result<()> {
    let stdin = input.as_mut().expect("stdin was configured as piped");
    let mut size = 0;
    while let Some(chunk) = context.next().await {
        let chunk = chunk.map_err(io::Error::other)?;
        size += chunk.len() as u64;
        if size > MAX_CONTEXT_BYTES {
            return Err(io::Error::other("the build context exceeds 4 GiB"));
        }

        // A builder that stops reading reports its own error.
        if stdin.write_all(&chunk).await.is_err() {
            break;
        }
    }

    *input = None;
    Ok(())
}

/// Passes on each line, and returns the last with any text.
async fn forward(output: impl AsyncRead + Unpin, events: &dyn ImageEvents) -> io::Result<String> {
    let mut last = String::new();
    let mut output = BufReader::new(output);
    let mut line = Vec::new();
    while (&mut output)
        .take(MAX_LINE)
        .read_until(b'\n', &mut line)
        .await?
        > 0
    {
        let text = String::from_utf8_lossy(&line).trim_end().to_owned();
        if !text.is_empty() {
            last.clone_from(&text);
        }
        events.send(ImageEvent::Output(text)).await;
        line.clear();
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_without_buildx_names_the_package() {
        let needs_plugin = io::Error::other("the --chmod option requires BuildKit");
        let unrelated = io::Error::other("returned a non-zero code: 1");

        assert!(failure_reason(&needs_plugin, false).contains("apt-get install docker-buildx"));
        assert!(!failure_reason(&needs_plugin, true).contains("apt-get"));
        assert!(!failure_reason(&unrelated, false).contains("apt-get"));
    }
}
