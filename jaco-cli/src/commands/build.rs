//! `jaco apply --build`: builds images and makes them available to the nodes.

use std::collections::BTreeMap;

use jaco_client::messages;
use jaco_client::project::Manifests;
use jaco_core::cluster::expected_revision;
use jaco_core::error::ErrorCode;
use jaco_core::id::{DeploymentName, NodeName, ServiceName};
use jaco_core::images::building::{BuildOptions, NodeBuild, check_for_node};
use jaco_core::images::push::built_name;
use jaco_core::images::short;
use jaco_core::manifest::{Build, Builds};
use jaco_core::view::deployment::RevisionRow;
use jaco_core::view::image_transfer::ImageEvent;

use super::push;
use crate::args::ComposeFiles;
use crate::build_context::BuildContext;
use crate::connection::{client, with_retries};
use crate::{Context, Failure, archive, diagnostics, docker, printer};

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

/// The flags that affect a build.
#[derive(Clone, Copy)]
pub(super) struct BuildSettings<'a> {
    pub(super) profiles: &'a [String],
    pub(super) strict: bool,
    pub(super) if_revision: Option<u64>,
    /// The node that builds, or `None` for the local Docker.
    pub(super) on: Option<&'a str>,
}

impl<'a> BuildSettings<'a> {
    pub(super) fn local(files: &'a ComposeFiles, strict: bool) -> Self {
        Self {
            profiles: &files.profiles,
            strict,
            if_revision: None,
            on: None,
        }
    }
}

/// Builds all images and returns their names by service. Builds nothing if the manifests are
/// invalid.
pub(super) async fn images(
    context: &Context,
    manifests: &Manifests,
    args: BuildSettings<'_>,
) -> Result<BTreeMap<String, String>, Failure> {
    let profiles = args.profiles;
    let resolved = manifests.resolve(profiles, args.strict, Builds::Assumed);
    let Some(spec) = resolved.spec else {
        return Err(diagnostics::refused(context, manifests, resolved.report));
    };
    let builds = manifests
        .builds(profiles)
        .map_err(|report| diagnostics::refused(context, manifests, report))?;

    // The log decides this later. Checking now saves an outdated pipeline its build.
    if let Some(expected @ 1..) = args.if_revision {
        let current = current_revision(context, &spec.name).await?;
        expected_revision::compare(&spec.name, current.map_or(0, |row| row.revision), expected)?;
    }

    // Find the mistakes of all builds before the first one starts.
    let mut on_node = BTreeMap::new();
    if let Some(node) = args.on {
        check_for_node(&builds)?;
        for build in &builds {
            on_node.insert(&build.service, (node, BuildContext::list(build)?));
        }
    }

    let mut images: BTreeMap<String, String> = BTreeMap::new();
    for build in &builds {
        let earlier = builds
            .iter()
            .filter(|other| other.is_same_image(build))
            .find_map(|other| images.get(&other.service));
        let name = match (earlier, on_node.remove(&build.service)) {
            (Some(name), _) => name.clone(),
            (None, Some((node, files))) => {
                build_on_node(context, &spec.name, build, node, files).await?
            }
            (None, None) => build_and_publish(context, &spec.name, build).await?,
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
    push::from_local(context, &name, &[]).await?;
    Ok(name)
}

/// Builds an image on a node, sends it from there to the others, and returns its name.
async fn build_on_node(
    context: &Context,
    deployment: &DeploymentName,
    build: &Build,
    node: &str,
    files: BuildContext,
) -> Result<String, Failure> {
    let request = NodeBuild {
        node: NodeName::new(node),
        deployment: deployment.clone(),
        service: ServiceName::new(&build.service),
        dockerfile: files.dockerfile.clone(),
        options: BuildOptions::new(build, |key| std::env::var(key).ok()),
    };
    let size = archive::size(files.size as usize);
    context.printer.note(&format!(
        "Building {} on {node}, from {size} of files",
        build.service
    ));

    // Like a local builder's, the output is shown in every output format.
    let on_event = |event: &ImageEvent| {
        if let ImageEvent::Output(line) = event {
            eprintln!("{}", printer::plain(line));
        }
    };
    let offer = client(&context.global)?
        .build_image(&request, files.pack(), on_event)
        .await?;

    push::push(context, &offer, Some(&request.node)).await?;
    Ok(offer.name)
}
