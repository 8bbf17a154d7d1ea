//! Runs the local `docker` CLI to build images and export them to registries and nodes.

use std::collections::BTreeSet;
use std::io;
use std::process::{Command, Stdio};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::images::push::PushedImage;
use jaco_core::manifest::Build;
use jaco_core::ports::container_runtime::Archive;

use crate::{Failure, archive};

/// Builds an image and tags it as `name`. Docker prints its progress to standard error.
pub(crate) fn build(build: &Build, name: &str) -> Result<(), Failure> {
    let mut docker = Command::new("docker");
    docker.args(["build", "--tag", name]);
    // Attestations contain the build time. With the containerd image store, every build would then
    // get a new image ID and trigger a rollout.
    docker.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");

    for (key, value) in &build.args {
        // Without a value, the builder reads the variable from its environment.
        let argument = if value.is_empty() {
            key.clone()
        } else {
            format!("{key}={value}")
        };
        docker.args(["--build-arg", &argument]);
    }
    for (key, value) in &build.labels {
        docker.args(["--label", &format!("{key}={value}")]);
    }

    let single = |flag, value: &Option<String>| value.clone().map(|value| (flag, value));
    let cache = build
        .cache_from
        .iter()
        .map(|image| ("--cache-from", image.clone()));
    let hosts = build
        .extra_hosts
        .iter()
        .map(|host| ("--add-host", host.clone()));
    let target = single("--target", &build.target);
    let network = single("--network", &build.network);
    for (flag, value) in cache.chain(hosts).chain(target).chain(network) {
        docker.args([flag, &value]);
    }
    for (flag, is_set) in [("--pull", build.pull), ("--no-cache", build.no_cache)] {
        docker.args(is_set.then_some(flag));
    }

    if build.dockerfile_inline.is_some() {
        docker.args(["--file", "-"]).stdin(Stdio::piped());
    } else if let Some(file) = &build.dockerfile {
        let is_below = !file.starts_with('/') && !build.context.contains("://");
        let file = if is_below {
            format!("{}/{file}", build.context)
        } else {
            file.clone()
        };
        docker.args(["--file", &file]);
    }

    docker.arg(&build.context);
    run(docker, build.dockerfile_inline.as_deref())
}

/// Tags `image` as `name`.
pub(crate) fn tag(image: &str, name: &str) -> Result<(), Failure> {
    let mut docker = Command::new("docker");
    docker.args(["tag", image, name]);
    run(docker, None)
}

/// Pushes an image to its registry, using the local Docker login.
pub(crate) fn publish(name: &str) -> Result<(), Failure> {
    let mut docker = Command::new("docker");
    docker.args(["push", name]);
    run(docker, None)
}

/// Returns the ID and architecture of a local image.
pub(crate) fn inspect(name: &str) -> Result<PushedImage, Failure> {
    let format = "{{.Id}} {{.Architecture}}";
    let mut docker = Command::new("docker");
    docker.args(["image", "inspect", "--format", format, "--", name]);
    let output = docker.output().map_err(|error| missing(&error))?;

    let text = String::from_utf8_lossy(&output.stdout);
    match text.trim().split_once(' ') {
        Some((id, arch)) if output.status.success() => Ok(PushedImage {
            name: name.to_owned(),
            id: id.to_owned(),
            arch: arch.to_owned(),
            to: BTreeSet::new(),
        }),
        _ => {
            let why = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            Err(failed(format!(
                "no image \"{name}\" on this machine: {why}"
            )))
        }
    }
}

/// Exports an image as an archive.
pub(crate) fn save(name: &str) -> Result<Box<dyn Archive>, Failure> {
    let mut docker = Command::new("docker");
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

fn run(mut docker: Command, input: Option<&str>) -> Result<(), Failure> {
    // Keep standard output free for our own output.
    let mut child = docker
        .stdout(io::stderr())
        .spawn()
        .map_err(|error| missing(&error))?;
    if let (Some(input), Some(mut stdin)) = (input, child.stdin.take()) {
        // Ignore write errors: a builder that stops reading reports its own error.
        let _ = io::Write::write_all(&mut stdin, input.as_bytes());
    }

    let status = child.wait().map_err(|error| missing(&error))?;
    if status.success() {
        Ok(())
    } else {
        let command = docker
            .get_args()
            .next()
            .unwrap_or_default()
            .to_string_lossy();
        Err(failed(format!("`docker {command}` failed: see above")))
    }
}

fn missing(error: &io::Error) -> Failure {
    failed(format!("cannot run `docker` on this machine: {error}"))
}

fn failed(message: String) -> Failure {
    Error::new(ErrorCode::DockerError, message).into()
}
