//! `jaco apply --build`: builds images and makes them available to the nodes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use jaco_client::messages;
use jaco_client::project::Manifests;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentName, NodeName, ServiceName};
use jaco_core::images::push::built_name;
use jaco_core::images::short;
use jaco_core::manifest::{Build, Builds};
use jaco_core::view::deployment::RevisionRow;
use jaco_core::view::image::{ImagePush, PushOutcome};
use parking_lot::Mutex;

use crate::args::Apply;
use crate::connection::{client, with_retries};
use crate::printer::Printer;
use crate::{Context, Failure, diagnostics, docker};

/// Interval between the progress lines of an upload if standard error is not a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// The tag that a preview shows for an image that has never been built.
const UNBUILT: &str = "unbuilt";

/// The command that needs images for services with `build:`, but builds none.
#[derive(Clone, Copy)]
pub(super) enum ImageReuse {
    /// `jaco apply` without `--build`.
    Apply { pull: bool },
    /// `jaco plan`, which also accepts a service that has no image yet.
    Plan { pull: bool },
    /// `jaco apply --build --dry-run`.
    AsIfBuilt,
}

impl ImageReuse {
    /// Returns true if the service's own `image:` is to be used instead of an earlier build.
    fn uses_named_image(self, build: &Build) -> bool {
        match self {
            Self::Apply { pull } | Self::Plan { pull } => {
                build.selects_image() || pull && build.image.is_some()
            }
            Self::AsIfBuilt => false,
        }
    }

    /// Returns true if a service that has never been built gets a placeholder.
    fn assumes_build(self, build: &Build) -> bool {
        match self {
            Self::Apply { .. } => false,
            Self::Plan { .. } => build.image.is_none(),
            Self::AsIfBuilt => true,
        }
    }
}

/// Builds all images and returns their names by service. Builds nothing if the manifests are
/// invalid.
pub(super) async fn images(
    context: &Context,
    manifests: &Manifests,
    args: &Apply,
) -> Result<BTreeMap<String, String>, Failure> {
    let profiles = &args.files.profiles;
    let resolved = manifests.resolve(profiles, args.strict, Builds::Assumed);
    let Some(spec) = resolved.spec else {
        return Err(diagnostics::refused(context, manifests, resolved.report));
    };
    let builds = manifests
        .builds(profiles)
        .map_err(|report| diagnostics::refused(context, manifests, report))?;

    let mut images: BTreeMap<String, String> = BTreeMap::new();
    for build in &builds {
        let earlier = builds
            .iter()
            .filter(|other| other.is_same_image(build))
            .find_map(|other| images.get(&other.service));
        let name = match earlier {
            Some(name) => name.clone(),
            None => build_and_publish(context, &spec.name, build).await?,
        };
        images.insert(build.service.clone(), name);
    }

    Ok(images)
}

/// Returns the images of the current revision that come from earlier builds, by service.
pub(super) async fn current_images(
    context: &Context,
    manifests: &Manifests,
    profiles: &[String],
    reuse: ImageReuse,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut images = BTreeMap::new();

    // The caller resolves the manifests again, and reports their errors.
    let mut builds = manifests.builds(profiles).unwrap_or_default();
    builds.retain(|build| !reuse.uses_named_image(build));
    if builds.is_empty() {
        return Ok(images);
    }
    let Some(spec) = manifests.resolve(profiles, false, Builds::Assumed).spec else {
        return Ok(images);
    };

    let revision = current_revision(context, &spec.name).await?;
    for build in builds {
        let service = ServiceName::new(&build.service);
        let current = revision
            .as_ref()
            .and_then(|revision| revision.images.get(&service))
            .filter(|current| build.produces(&current.image));

        if let Some(current) = current {
            let image = &current.image;
            context.printer.note(&format!(
                "notice: {service} keeps its image {image}; `jaco deploy` builds a new one"
            ));
            images.insert(build.service, image.clone());
        } else if reuse.assumes_build(&build) {
            images.insert(build.service, built_name(&spec.name, &service, UNBUILT));
        }
    }

    Ok(images)
}

async fn current_revision(
    context: &Context,
    deployment: &DeploymentName,
) -> Result<Option<RevisionRow>, Failure> {
    let client = client(&context.global)?;
    let request = messages::NameRequest {
        name: deployment.to_string(),
        // A stale answer would bring back an older image.
        consistent: true,
    };

    match with_retries(|| client.history(request.clone())).await {
        Ok(answer) => Ok(answer.history.revisions.into_iter().find(|row| row.current)),
        Err(Failure::Error(error)) if error.code == ErrorCode::DeploymentNotFound => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Builds an image, sends it to its registry or to the nodes, and returns its name.
async fn build_and_publish(
    context: &Context,
    deployment: &DeploymentName,
    build: &Build,
) -> Result<String, Failure> {
    let service = ServiceName::new(&build.service);
    context.printer.note(&format!("Building {service}"));

    let latest = built_name(deployment, &service, "latest");
    docker::build(build, &latest)?;
    let id = docker::inspect(&latest)?.id;

    // Tag by content, so that an unchanged image causes no rollout.
    if let Some(repository) = build.repository() {
        let name = format!("{repository}:{}", short(&id));
        docker::tag(&latest, &name)?;
        docker::publish(&name)?;
        return Ok(name);
    }

    let name = built_name(deployment, &service, &id);
    docker::tag(&latest, &name)?;
    push(context, &name, &[]).await?;
    Ok(name)
}

/// The number of bytes that were sent, and that the node had cached from an earlier push.
struct UploadProgress {
    printer: Printer,
    sent: usize,
    cached: usize,
    shown_at: Instant,
}

impl UploadProgress {
    fn new(printer: Printer) -> Self {
        Self {
            printer,
            sent: 0,
            cached: 0,
            shown_at: Instant::now(),
        }
    }

    /// Counts a chunk. An empty chunk ends the upload.
    fn add(&mut self, bytes: usize, is_sent: bool) {
        if is_sent {
            self.sent += bytes;
        } else {
            self.cached += bytes;
        }

        let is_last = bytes == 0;
        let line = format!(
            "  {} MB sent, {} MB cached",
            self.sent / 1_000_000,
            self.cached / 1_000_000
        );
        if self.printer.is_live() {
            eprint!("\r{line}{}", if is_last { "\n" } else { "" });
        } else if is_last || self.shown_at.elapsed() >= PROGRESS_INTERVAL {
            self.printer.note(&line);
            self.shown_at = Instant::now();
        }

        if is_last {
            self.printer.note("  waiting for the nodes to load it");
        }
    }
}

/// Pushes a local image to the nodes that do not have it.
pub(super) async fn push(
    context: &Context,
    name: &str,
    to: &[String],
) -> Result<ImagePush, Failure> {
    let mut image = docker::inspect(name)?;
    image.to = to.iter().map(NodeName::new).collect();
    let arch = image.arch.clone();
    let archive = docker::save(name)?;
    let client = client(&context.global)?;

    context.printer.note(&format!("Pushing {name}"));
    let progress = Mutex::new(UploadProgress::new(context.printer));
    let on_chunk = move |bytes, is_sent| progress.lock().add(bytes, is_sent);
    let pushed: ImagePush = client.push_image(image, archive, on_chunk).await?;

    let has_image =
        |outcome: &PushOutcome| matches!(outcome, PushOutcome::Loaded | PushOutcome::Present);
    let lacking: Vec<String> = pushed
        .nodes
        .iter()
        .filter(|(_, outcome)| !has_image(outcome))
        .map(|(node, outcome)| match outcome {
            PushOutcome::OtherPlatform(other) => format!("{node} has {other}"),
            PushOutcome::Failed(reason) => format!("{node}: {reason}"),
            PushOutcome::Loaded | PushOutcome::Present => String::new(),
        })
        .collect();

    if !pushed.nodes.values().any(has_image) {
        let message = format!(
            "no node accepted image {name}, built for {arch}: {}",
            lacking.join("; ")
        );
        return Err(Error::new(ErrorCode::DockerError, message).into());
    }

    for reason in lacking {
        context.printer.note(&format!(
            "notice: could not push {name} to a node: {reason}"
        ));
    }
    Ok(pushed)
}
