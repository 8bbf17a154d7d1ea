//! Builds the images of a deploy, and makes them available to the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use jaco_client::messages;
use jaco_client::project::{Manifests, expand_home};
use jaco_core::cluster::queries::expected_revision;
use jaco_core::deployments::named_services::check_names;
use jaco_core::deployments::view::history::RevisionRow;
use jaco_core::hash::sha256_hex;
use jaco_core::id::{DeploymentName, NodeName, ServiceName};
use jaco_core::images::bases::check_bases;
use jaco_core::images::build_inputs::{FinishedBuild, check_env_files};
use jaco_core::images::building::{BuildOptions, NodeBuild, check_for_node, rank_architectures};
use jaco_core::images::push::built_name;
use jaco_core::images::short;
use jaco_core::images::view::image_transfer::ImageEvent;
use jaco_core::manifest::{Build, Builds, ServiceBuild};
use jaco_core::notice::Notice;

use super::{push, source_commits};
use crate::args::ComposeFiles;
use crate::build_context::{BuildContext, read_dockerfile};
use crate::connection::{client, with_retries};
use crate::docker::PushOutput;
use crate::{Context, Failure, archive, diagnostics, docker, printer};

/// The tag that a preview shows for an image that has never been built.
const UNBUILT: &str = "unbuilt";

/// The command that needs images for services with `build:`, but builds none.
#[derive(Clone, Copy)]
pub(super) enum ImageReuse {
    /// `jaco apply`, which keeps the running build of a service without a tag.
    Apply { pull: bool },
    /// `jaco deploy --no-build`, which also keeps a build if `image:` has a tag.
    Deploy { pull: bool },
    /// `jaco plan`, which keeps the same builds, and also accepts a service that has no image yet.
    Plan { pull: bool },
    /// `jaco deploy --dry-run`, which assumes that every build succeeds.
    AsIfBuilt,
}

impl ImageReuse {
    /// Returns true if the service's own `image:` is to be used instead of an earlier build.
    fn uses_named_image(self, build: &Build) -> bool {
        match self {
            Self::Apply { pull } => build.selects_image() || pull && build.image.is_some(),
            Self::Deploy { pull } | Self::Plan { pull } => {
                build.pins_image() || pull && build.image.is_some()
            }
            Self::AsIfBuilt => false,
        }
    }

    /// Returns true if a service that has never been built gets a placeholder.
    fn assumes_build(self, build: &Build) -> bool {
        match self {
            Self::Apply { .. } | Self::Deploy { .. } => false,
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
    pub(super) no_cache: bool,
    /// The only services to build. The others keep the images that they run.
    pub(super) only: Option<&'a BTreeSet<ServiceName>>,
}

impl<'a> BuildSettings<'a> {
    pub(super) fn local(files: &'a ComposeFiles, strict: bool) -> Self {
        Self {
            profiles: &files.profiles,
            strict,
            if_revision: None,
            on: None,
            no_cache: false,
            only: None,
        }
    }
}

/// An image that the local Docker has built.
struct UnsentImage {
    name: String,
    /// `None` if the nodes already have an image from the same inputs, which has this name.
    destination: Option<ImageDestination>,
}

enum ImageDestination {
    Registry,
    Nodes,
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
    let mut services = manifests
        .service_builds(profiles)
        .map_err(|report| diagnostics::refused(context, manifests, report))?;
    for service in &mut services {
        service.build.no_cache |= args.no_cache;
        service.expand_home(|path| expand_home(path).display().to_string());
    }

    // The log decides this later. Checking now saves an outdated pipeline its build.
    if let Some(expected @ 1..) = args.if_revision {
        let current = current_revision(context, &spec.name).await?;
        expected_revision::compare(&spec.name, current.map_or(0, |row| row.revision), expected)?;
    }

    // Find the mistakes of all builds before the first one starts.
    for service in &services {
        check_bases(
            service,
            &read_dockerfile(&service.build).unwrap_or_default(),
            &services,
        )?;
    }
    let mut images: BTreeMap<String, String> = BTreeMap::new();
    if let Some(named) = args.only {
        check_names(&spec, named)?;
        let running = current_revision(context, &spec.name).await?;

        // A service without an image needs a build, or the files would not resolve.
        for (name, current) in running.into_iter().flat_map(|revision| revision.images) {
            let is_kept = |service: &mut ServiceBuild| service.build.service == name.as_str();
            if !named.contains(&name) && services.extract_if(.., is_kept).count() > 0 {
                images.insert(name.to_string(), current.image);
            }
        }
    }

    let mut on_node = BTreeMap::new();
    if let Some(node) = args.on {
        check_for_node(&Vec::from_iter(
            services.iter().map(|service| service.build.clone()),
        ))?;
        for ServiceBuild { build, .. } in &services {
            on_node.insert(&build.service, (node, BuildContext::list(build)?));
        }
    }

    if services.is_empty() {
        return Ok(images);
    }
    let architectures = architectures(context, args.on).await?;

    // Each image is sent during the next build.
    let mut unsent = None;
    for service in &services {
        let build = &service.build;
        let options = BuildOptions::of(service, &architectures);
        let earlier = services
            .iter()
            .filter(|other| other.is_same_image(service))
            .find_map(|other| images.get(&other.build.service));

        let name = match (earlier, on_node.remove(&build.service)) {
            (Some(name), _) => name.clone(),
            (None, Some((node, files))) => {
                check_env_files(service, &spec.name, &files.read_by(None))?;
                build_on_node(context, &spec.name, build, options, node, files).await?
            }
            (None, None) => {
                let (sent, built) = tokio::join!(
                    publish(context, unsent.take(), PushOutput::NextToBuild),
                    build_locally(context, &spec.name, service, &options),
                );
                sent?;
                let built = built?;
                unsent.insert(built).name.clone()
            }
        };
        images.insert(build.service.clone(), name);
    }

    publish(context, unsent, PushOutput::Alone).await?;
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
    let has_builder =
        source_commits::has_builder(&client(&context.global)?, spec.name.as_str()).await;

    for build in builds {
        let service = ServiceName::new(&build.service);

        // A source names its images as if the service had no `image`.
        let is_built =
            |image: &str| build.produces(image) || has_builder && Build::default().produces(image);
        let running = revision
            .as_ref()
            .and_then(|revision| revision.images.get(&service));
        if running.is_none() && matches!(reuse, ImageReuse::Deploy { .. }) {
            build.require_registry()?;
        }

        if let Some(current) = running.filter(|current| is_built(&current.image)) {
            let image = &current.image;
            context.printer.notice(&Notice::ImageNotRebuilt {
                service: service.to_string(),
                image: image.to_string(),
            });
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
    let found = super::history::find(context, deployment.as_str()).await?;

    Ok(found.and_then(|found| found.revisions.into_iter().find(|row| row.current)))
}

/// Returns the architectures to build for, best first: that of the node `on`, or those of all.
async fn architectures(context: &Context, on: Option<&str>) -> Result<Vec<String>, Failure> {
    let client = client(&context.global)?;
    let nodes = with_retries(|| client.nodes(messages::ReadRequest::default()))
        .await?
        .nodes;
    let of_nodes: Vec<String> = nodes
        .into_iter()
        .filter(|row| on.is_none_or(|on| row.hostname.as_str() == on))
        .filter_map(|row| row.arch)
        .collect();

    let chosen = std::env::var("DOCKER_DEFAULT_PLATFORM").unwrap_or_default();
    let native = format!("linux/{}", std::env::consts::ARCH);
    Ok(rank_architectures(&of_nodes, &[chosen, native]))
}

async fn build_locally(
    context: &Context,
    deployment: &DeploymentName,
    definition: &ServiceBuild,
    options: &BuildOptions,
) -> Result<UnsentImage, Failure> {
    let build = &definition.build;
    let service = ServiceName::new(&build.service);
    context.printer.note(&format!("Building {service}"));

    // Under a fixed name, a builder that loads nothing would leave the last image to be deployed.
    let unique = format!("{:?} {}", SystemTime::now(), std::process::id());
    let temporary = built_name(deployment, &service, &sha256_hex(unique.as_bytes()));
    let files = BuildContext::list(build).ok();
    let (image, trace) = docker::build(build, files.as_ref(), options, &temporary).await?;

    docker::tag(&temporary, &built_name(deployment, &service, "latest")).await?;
    docker::untag(&temporary).await;

    if let Some(files) = &files {
        check_env_files(definition, deployment, &files.read_by(trace.as_ref()))?;
    }

    let named = |hash: &str| match build.repository() {
        Some(repository) => format!("{repository}:{}", short(hash)),
        None => built_name(deployment, &service, hash),
    };
    let inputs = trace
        .zip(files)
        .filter(|_| options.allows_reuse())
        .and_then(|(trace, files)| files.fingerprint(build, options, &trace));

    // The token of a preview cannot read a history before the preview exists.
    let revision = current_revision(context, deployment).await.ok().flatten();
    let running = revision.and_then(|mut revision| revision.images.remove(&service));
    let built = FinishedBuild::new(&image.id, inputs.as_deref(), running, named);
    if let Some(name) = built.equivalent()
        && is_available(context, deployment, &service).await
    {
        context.printer.note(&format!(
            "{service} has the same inputs as {name}, and keeps it"
        ));
        return Ok(UnsentImage {
            name: name.to_owned(),
            destination: None,
        });
    }

    let name = built.name();
    docker::tag(&image.id, &name).await?;
    let destination = match build.repository() {
        Some(_) => ImageDestination::Registry,
        None => ImageDestination::Nodes,
    };
    Ok(UnsentImage {
        name,
        destination: Some(destination),
    })
}

async fn publish(
    context: &Context,
    image: Option<UnsentImage>,
    output: PushOutput,
) -> Result<(), Failure> {
    let Some(UnsentImage { name, destination }) = image else {
        return Ok(());
    };

    match destination {
        Some(ImageDestination::Registry) => docker::publish(&name, output).await,
        Some(ImageDestination::Nodes) => push::from_local(context, &name, &[], output)
            .await
            .map(drop),
        None => Ok(()),
    }
}

/// Returns false if the service's image may be gone from the nodes, so that it needs a new one.
async fn is_available(
    context: &Context,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> bool {
    let Ok(client) = client(&context.global) else {
        return false;
    };
    let request = messages::StatusRequest {
        deployment: deployment.to_string(),
        ..Default::default()
    };

    let report = client.report(request).await;
    report.is_ok_and(|report| {
        !report
            .verdicts
            .iter()
            .any(|verdict| verdict.has_trouble_with(service))
    })
}

/// Builds an image on a node, sends it from there to the others, and returns its name.
async fn build_on_node(
    context: &Context,
    deployment: &DeploymentName,
    build: &Build,
    options: BuildOptions,
    node: &str,
    files: BuildContext,
) -> Result<String, Failure> {
    if let Some(notice) = options.notice_for_node() {
        context.printer.notice(&notice);
    }

    let request = NodeBuild {
        node: NodeName::new(node),
        deployment: deployment.clone(),
        service: ServiceName::new(&build.service),
        dockerfile: files.dockerfile.clone(),
        options: options.for_node(),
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

    push::push(context, &offer, Some(&request.node), PushOutput::Alone).await?;
    Ok(offer.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_build_keeps_a_build_whose_image_has_a_tag() {
        let build = Build {
            image: Some("app:1".to_owned()),
            ..Build::default()
        };

        assert!(!ImageReuse::Deploy { pull: false }.uses_named_image(&build));
        assert!(ImageReuse::Deploy { pull: true }.uses_named_image(&build));
        assert!(ImageReuse::Apply { pull: false }.uses_named_image(&build));
    }

    #[test]
    fn plan_assumes_the_build_that_deploy_keeps() {
        let build = |image: &str| Build {
            image: Some(image.to_owned()),
            ..Build::default()
        };
        let plan = ImageReuse::Plan { pull: false };

        assert!(!plan.uses_named_image(&build("app:1")));
        assert!(plan.uses_named_image(&build("app@sha256:0123")));
        assert!(ImageReuse::Plan { pull: true }.uses_named_image(&build("app:1")));

        // Unless a built image runs, the plan has the named image and no placeholder.
        assert!(!plan.assumes_build(&build("app:1")));
    }
}
