//! Builds an image with the node's `docker` command, which uses BuildKit if buildx is installed.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::{env, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bollard::query_parameters::TagImageOptionsBuilder;
use futures::future::try_join3;
use jaco_core::images::building::{MAX_CONTEXT_BYTES, NO_ATTESTATIONS, NodeBuild};
use jaco_core::images::layers::ImageOffer;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{Archive, ImageEvents, RegistryLogin};
use jaco_core::view::image_transfer::ImageEvent;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};

use super::engine::{DockerEngine, SHORT_TIMEOUT};
use super::files::FileStore;
use super::{images, layers};

/// Maximum length of a line of output, in bytes. Longer ones are split.
const MAX_LINE: u64 = 16 << 10;

/// Builds an image, and names it after its ID.
pub(super) async fn build(
    engine: &DockerEngine,
    files: &FileStore,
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

    let command = command(build, engine.socket()?, home.path());
    run(command, context, events).await.map_err(failed)?;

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

/// Returns the `config.json` of the command.
fn settings(logins: &[RegistryLogin]) -> String {
    let auths = logins.iter().map(|login| {
        let pair = format!("{}:{}", login.username, &*login.password);
        (&login.server, json!({"auth": BASE64_STANDARD.encode(pair)}))
    });
    let plugins = env::var("DOCKER_CONFIG").map(|folder| format!("{folder}/cli-plugins"));

    let settings = json!({
        "auths": auths.collect::<BTreeMap<_, _>>(),
        "cliPluginsExtraDirs": Vec::from_iter(plugins),
    });
    settings.to_string()
}

fn command(build: &NodeBuild, socket: &str, home: &Path) -> Command {
    let mut command = Command::new("docker");

    // The daemon's environment can hold the state key.
    command
        .env_clear()
        .envs(env::var_os("PATH").map(|path| ("PATH", path)))
        .env("HOME", home)
        .env("DOCKER_CONFIG", home)
        .env("DOCKER_HOST", format!("unix://{socket}"))
        .env(NO_ATTESTATIONS, "1")
        .current_dir(home);

    command
        .args(["build", "--force-rm"])
        .arg(format!("--tag={}", build.temporary_name()))
        .arg(format!("--file={}", build.dockerfile))
        .args(build.options.flags())
        .arg("-");
    command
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
    try_join3(input, forward(stdout, events), forward(stderr, events)).await?;

    if !child.wait().await?.success() {
        return Err(io::Error::other("`docker build` failed: see above"));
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

async fn forward(output: impl AsyncRead + Unpin, events: &dyn ImageEvents) -> io::Result<()> {
    let mut output = BufReader::new(output);
    let mut line = Vec::new();
    while (&mut output)
        .take(MAX_LINE)
        .read_until(b'\n', &mut line)
        .await?
        > 0
    {
        let text = String::from_utf8_lossy(&line).trim_end().to_owned();
        events.send(ImageEvent::Output(text)).await;
        line.clear();
    }
    Ok(())
}
