//! `jaco apply --build`: builds images and makes them available to the nodes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{NodeName, ServiceName};
use jaco_core::images::push::{built_name, repository_with_registry};
use jaco_core::images::short;
use jaco_core::manifest::{Build, Builds};
use jaco_core::view::image::{ImagePush, PushOutcome};

use crate::cli::args::Apply;
use crate::cli::wiring::client;
use crate::cli::{Context, Failure, diagnostics, docker, files};

/// Builds all images and returns their names by service. Builds nothing if the manifests are
/// invalid.
pub(super) async fn images(
    context: &Context,
    args: &Apply,
) -> Result<BTreeMap<String, String>, Failure> {
    let manifests = files::read(&args.jaco, &args.files.compose)?;
    let profiles = &args.files.profiles;
    let resolved = manifests.resolve(profiles, args.strict, Builds::Assumed);
    let Some(spec) = resolved.spec else {
        return Err(diagnostics::refused(context, &manifests, resolved.report));
    };
    let builds = manifests.builds(profiles);
    let builds = builds.map_err(|report| diagnostics::refused(context, &manifests, report))?;
    let mut images = BTreeMap::new();
    for build in builds {
        let service = ServiceName::new(&build.service);
        context.printer.note(&format!("Building {service}"));
        let latest = built_name(&spec.name, &service, "latest");
        docker::build(&build, &latest)?;
        let id = docker::inspect(&latest)?.id;
        let name = match registry(&build) {
            Some(repository) => {
                // Tag by content, so that an unchanged image causes no rollout.
                let name = format!("{repository}:{}", short(&id));
                docker::tag(&latest, &name)?;
                docker::publish(&name)?;
                name
            }
            None => {
                let name = built_name(&spec.name, &service, &id);
                docker::tag(&latest, &name)?;
                push(context, &name, &[]).await?;
                name
            }
        };
        images.insert(build.service, name);
    }
    Ok(images)
}

fn registry(build: &Build) -> Option<String> {
    repository_with_registry(build.image.as_deref()?)
}

/// Returns a callback that shows, on a terminal, how much was sent and how much the node had cached
/// from an earlier push.
fn progress(context: &Context, name: &str) -> impl Fn(usize, bool) + Send + use<> {
    let is_shown = context.printer.is_live();
    let line = format!("Pushing {name}");
    let (sent, kept) = (AtomicUsize::new(0), AtomicUsize::new(0));
    move |bytes, is_sent| {
        let sum = if is_sent { &sent } else { &kept };
        sum.fetch_add(bytes, Ordering::Relaxed);
        let megabytes = |sum: &AtomicUsize| sum.load(Ordering::Relaxed) / 1_000_000;
        let (sent, kept) = (megabytes(&sent), megabytes(&kept));
        if is_shown {
            let end = if bytes == 0 { "\n" } else { "" };
            eprint!("\r{line}: {sent} MB sent, {kept} MB cached{end}");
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
    let (arch, archive) = (image.arch.clone(), docker::save(name)?);
    let client = client(&context.global)?;
    let pushed: ImagePush = client
        .push_image(image, archive, progress(context, name))
        .await?;
    let has_it = |it: &PushOutcome| matches!(it, PushOutcome::Loaded | PushOutcome::Present);
    let lacking = pushed.nodes.iter().filter(|(_, outcome)| !has_it(outcome));
    let lacking = lacking.map(|(node, outcome)| match outcome {
        PushOutcome::OtherPlatform(other) => format!("{node} has {other}"),
        PushOutcome::Failed(reason) => format!("{node}: {reason}"),
        PushOutcome::Loaded | PushOutcome::Present => String::new(),
    });
    let lacking: Vec<String> = lacking.collect();
    if !pushed.nodes.values().any(has_it) {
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
