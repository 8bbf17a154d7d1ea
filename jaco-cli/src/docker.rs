//! Runs the local `docker` CLI to build images and export them to registries and nodes.

use std::io;
use std::path::Path;
use std::process::{Output, Stdio};

use jaco_client::saved_image::{SavedImage, temporary_file};
use jaco_core::cluster::builds::BuildTrace;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::images::build_inputs::FULL_METADATA;
use jaco_core::images::building::{BuildOptions, NO_ATTESTATIONS};
use jaco_core::images::layers::{ImageOffer, LayeredImage};
use jaco_core::manifest::Build;
use jaco_core::ports::container_runtime::Archive;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::build_context::BuildContext;
use crate::{Failure, archive};

/// The use of the terminal by a push.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PushOutput {
    Alone,
    /// The next build redraws a terminal, so the push shows no progress there.
    NextToBuild,
}

/// Builds an image and tags it as `name`. Docker prints its progress to standard error.
pub(crate) async fn build(
    build: &Build,
    files: Option<&BuildContext>,
    options: &BuildOptions,
    name: &str,
) -> Result<(LayeredImage, Option<BuildTrace>), Failure> {
    let folder = tempfile::tempdir()
        .map_err(|error| failed(format!("cannot create a temporary folder: {error}")))?;
    let metadata = folder.path().join("metadata.json");

    let mut docker = Command::new("docker");
    docker.env(NO_ATTESTATIONS, "1").envs(options.environment());
    let uses_buildx = has_buildx().await;
    if uses_buildx {
        // Only `docker buildx build` uses the selected builder, which most exports of a cache need.
        docker.args(options.exports_cache().then_some("buildx"));
        docker
            .envs([FULL_METADATA])
            .args(["build", "--load", "--metadata-file"])
            .arg(&metadata);
    } else {
        docker.arg("build");
    }
    docker.args(["--tag", name]).args(
        options
            .flags()
            .iter()
            .map(|flag| without_inherited_value(flag)),
    );

    if build.dockerfile_inline.is_some() {
        docker.args(["--file", "-"]).stdin(Stdio::piped());
    } else if let Some(file) = &build.dockerfile {
        let is_below = !file.starts_with('/') && Path::new(&build.context).is_dir();
        let file = if is_below {
            format!("{}/{file}", build.context)
        } else {
            file.clone()
        };
        docker.args(["--file", &file]);
    }

    let link = files
        .filter(|_| uses_buildx)
        .and_then(|files| files.link_in(folder.path()));
    docker.arg(link.as_deref().unwrap_or(Path::new(&build.context)));
    run(docker, build.dockerfile_inline.as_deref()).await?;

    let metadata = std::fs::read(metadata).unwrap_or_default();
    let output = inspection(name).await?;
    Ok((
        describe(name, &output)?,
        BuildTrace::parse(&metadata, &output.stdout),
    ))
}

async fn inspection(name: &str) -> Result<Output, Failure> {
    let mut docker = Command::new("docker");

    docker
        .args(["image", "inspect", "--", name])
        .output()
        .await
        .map_err(|error| missing(&error))
}

async fn has_buildx() -> bool {
    let is_off =
        std::env::var("DOCKER_BUILDKIT").is_ok_and(|value| ["0", "false"].contains(&&*value));
    let version = Command::new("docker")
        .args(["buildx", "version"])
        .output()
        .await;

    // Podman answers this command too, but lacks the flags.
    !is_off && version.is_ok_and(|version| version.stdout.starts_with(b"github.com/docker/buildx"))
}

/// Drops a value that the builder finds in its environment, to keep it out of the process list.
fn without_inherited_value(flag: &str) -> String {
    match flag
        .strip_prefix("--build-arg=")
        .and_then(|pair| pair.split_once('='))
    {
        Some((name, value)) if std::env::var(name).is_ok_and(|own| own == value) => {
            format!("--build-arg={name}")
        }
        _ => flag.to_owned(),
    }
}

/// Removes one of several names of an image. A name that stays does no harm.
pub(crate) async fn untag(name: &str) {
    let _ = Command::new("docker")
        .args(["image", "rm", name])
        .output()
        .await;
}

/// Tags `image` as `name`.
pub(crate) async fn tag(image: &str, name: &str) -> Result<(), Failure> {
    let mut docker = Command::new("docker");
    docker.args(["tag", image, name]);
    run(docker, None).await
}

/// Pushes an image to its registry, using the local Docker login.
pub(crate) async fn publish(name: &str, output: PushOutput) -> Result<(), Failure> {
    let mut docker = Command::new("docker");
    let quiet = (output == PushOutput::NextToBuild).then_some("--quiet");
    docker.arg("push").args(quiet).arg(name);
    run(docker, None).await.map_err(|_| {
        failed(format!(
            "cannot push {name}: see above; to send the build straight to the nodes, remove the \
             registry from `image`; to run the registry's own image, pass --no-build, and to \
             `jaco deploy` also --pull"
        ))
    })
}

/// Describes a local image.
pub(crate) async fn inspect(name: &str) -> Result<LayeredImage, Failure> {
    describe(name, &inspection(name).await?)
}

fn describe(name: &str, output: &Output) -> Result<LayeredImage, Failure> {
    let images: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let image = &images[0];
    let Some(id) = image["Id"].as_str() else {
        let why = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        return Err(failed(format!(
            "no image \"{name}\" on this machine: {why}"
        )));
    };

    let list = |value: &Value| serde_json::from_value(value.clone()).unwrap_or_default();
    Ok(LayeredImage {
        id: id.to_owned(),
        tags: list(&image["RepoTags"]),
        arch: image["Architecture"]
            .as_str()
            .unwrap_or_default()
            .to_owned(),
        diff_ids: list(&image["RootFS"]["Layers"]),
    })
}

/// Exports an image to a temporary file, from which single layers can be read.
pub(crate) async fn save_layers(offer: &ImageOffer) -> Result<SavedImage, Failure> {
    // Without a tag, Docker would save every image of the repository.
    let name = offer.tag();
    let unusable = |error| failed(format!("cannot export {name}: {error}"));
    let file = temporary_file().map_err(unusable)?;

    let mut docker = Command::new("docker");
    docker
        .args(["save", &name])
        .stdout(file.try_clone().map_err(unusable)?);
    let status = docker.status().await.map_err(|error| missing(&error))?;
    if !status.success() {
        let message = "`docker save` failed: see above; if the disk is full, set TMPDIR";
        return Err(failed(message.to_owned()));
    }

    SavedImage::open(file, &offer.image.diff_ids).map_err(unusable)
}

/// Exports an image as an archive.
pub(crate) fn save(name: &str) -> Result<Box<dyn Archive>, Failure> {
    let mut docker = std::process::Command::new("docker");
    docker.args(["save", name]).stdout(Stdio::piped());
    let mut child = docker.spawn().map_err(|error| missing(&error))?;
    let mut stdout = child.stdout.take().expect("stdout was configured as piped");

    Ok(archive::produce(move |output| {
        let copied = archive::split_by_file(&mut stdout, output);
        // Close the pipe, so that `docker` exits even if the copy stopped early.
        drop(stdout);
        let status = child.wait()?;
        copied?;
        if status.success() {
            Ok(())
        } else {
            Err(io::Error::other("`docker save` failed: see above"))
        }
    }))
}

async fn run(mut docker: Command, input: Option<&str>) -> Result<(), Failure> {
    // Keep standard output free for our own output.
    let mut child = docker
        .stdout(io::stderr())
        .spawn()
        .map_err(|error| missing(&error))?;
    if let (Some(input), Some(mut stdin)) = (input, child.stdin.take()) {
        // Ignore write errors: a builder that stops reading reports its own error.
        let _ = stdin.write_all(input.as_bytes()).await;
    }

    let status = child.wait().await.map_err(|error| missing(&error))?;
    if status.success() {
        Ok(())
    } else {
        let command = docker
            .as_std()
            .get_args()
            .find(|word| *word != "buildx")
            .unwrap_or_default()
            .to_string_lossy();
        Err(failed(format!("`docker {command}` failed: see above")))
    }
}

fn missing(error: &io::Error) -> Failure {
    failed(format!(
        "cannot run `docker` on this machine: {error}; `jaco deploy --on <node>` needs none"
    ))
}

fn failed(message: String) -> Failure {
    Error::new(ErrorCode::DockerError, message).into()
}
