//! `jaco apply`: resolves the manifests, shows the changes, commits them and waits for the rollout.

use std::collections::{BTreeMap, BTreeSet};

use jaco_client::messages;
use jaco_client::project::{self, Manifests};
use jaco_core::deployments::view::changes::{AppliedRevision, Change, ChangeAction};
use jaco_core::error::Error;
use jaco_core::manifest::Bundle;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::moving::inbound::keep_imported_kinds;
use jaco_core::notice::Notice;
use jaco_core::status::overview::Status;
use jaco_core::status::replica::ReplicaRow;
use jaco_core::status::verdict::ConditionKind;

use super::build::{self, BuildSettings, ImageReuse};
use super::build_guard::{BuildGuard, refuse_rebuilt_images, refuse_stale_checkout};
use super::change_line::describe;
use super::inputs::{BundlePurpose, LoadedProject};
use super::moving::inbound::StackMove;
use super::project_path::require_manifest;
use super::waiting::conclude;
use crate::args::Apply;
use crate::connection::{client, with_retries};
use crate::printer::Printer;
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, args: &Apply) -> Result<(), Failure> {
    require_manifest(&args.jaco)?;

    let manifests = read_manifests(context, args)?;
    apply(context, args, manifests).await.map(drop)
}

pub(super) fn read_manifests(context: &Context, args: &Apply) -> Result<Manifests, Error> {
    project::read_environment(
        &args.jaco,
        &args.flags.files.compose,
        context.environment.as_deref(),
        args.flags.strict,
    )
}

/// Applies the deployment, printing its progress, and returns the resulting revision.
pub(super) async fn apply(
    context: &Context,
    args: &Apply,
    manifests: Manifests,
) -> Result<AppliedRevision, Failure> {
    let mut project = LoadedProject::load(
        context,
        manifests,
        &args.flags.files,
        &args.flags.inputs,
        BundlePurpose::Apply,
    )
    .await?;
    project.accepted.data = args.flags.start_empty;
    refuse_stale_checkout(context, &project, &args.flags).await?;

    let manifests = &project.manifests;
    let profiles = &args.flags.files.profiles;
    let images = match (project.promoted_builds()?, &args.build) {
        (Some(images), _) => images,
        (None, Some(_)) if args.flags.dry_run => {
            build::current_images(context, manifests, profiles, ImageReuse::AsIfBuilt).await?
        }
        (None, Some(flags)) => {
            let settings = BuildSettings {
                if_revision: args.flags.inputs.if_revision,
                on: flags.on.as_deref(),
                no_cache: flags.no_cache,
                only: Some(&args.services).filter(|named| !named.is_empty()),
                ..BuildSettings::local(&args.flags.files, args.flags.strict)
            };
            let guard = BuildGuard::new(context, &project, profiles).await?;
            let images = build::images(context, manifests, settings).await?;
            if let Some(guard) = guard {
                guard.check(context).await?;
            }
            images
        }
        (None, None) => {
            let pull = args.flags.pull;
            let reuse = if args.keeps_builds {
                ImageReuse::Deploy { pull }
            } else {
                ImageReuse::Apply { pull }
            };
            build::current_images(context, manifests, profiles, reuse).await?
        }
    };

    let (bundle, _) = project.resolve(args.flags.strict, &images)?;
    let Some(mut stack) = StackMove::plan(context, manifests, &bundle, args).await? else {
        return submit(context, args, bundle, &images).await;
    };

    let plan = stack.plan.clone();
    let deploy = async {
        // The stack may have written to its small binds until it stopped.
        let (mut last, _) = project.resolve(args.flags.strict, &images)?;
        keep_imported_kinds(&bundle, &mut last);
        plan.annotate(&mut last);
        submit(context, args, last, &images).await
    };
    stack.run(deploy).await
}

async fn submit(
    context: &Context,
    args: &Apply,
    mut bundle: Bundle,
    built: &BTreeMap<String, String>,
) -> Result<AppliedRevision, Failure> {
    bundle.facts.named_services.clone_from(&args.services);

    let client = client(&context.global)?;
    let contents = take_bytes(&mut bundle.contents);
    let bytes = serde_json::to_vec(&bundle).map_err(Error::internal)?;
    let request = |dry_run| messages::ApplyRequest {
        bundle: bytes.clone(),
        dry_run,
        pull: args.flags.pull,
        no_save: args.flags.no_save,
        ..messages::ApplyRequest::default()
    };

    let planned: AppliedRevision =
        with_retries(|| client.apply_for(&bundle, request(true))).await?;
    refuse_rebuilt_images(context, &planned, built).await?;
    print_changes(context, &planned);

    if args.flags.dry_run {
        context.printer.document(&planned, |planned| {
            if planned.changed {
                format!("Would apply revision: {}\n", planned.revision)
            } else {
                format!("Nothing would change: revision {}\n", planned.revision)
            }
        })?;
        return Ok(planned);
    }

    let name = planned.deployment.as_str();
    // Retry both calls together: a retry may go to a node that does not have the blobs.
    let mut applied: AppliedRevision = with_retries(|| async {
        client.send_contents(name, &contents).await?;
        client.apply_for(&bundle, request(false)).await
    })
    .await?;

    let line = revision_line(&applied);
    if let Some(report) = conclude(context, &mut applied, args.flags.waiting, line).await? {
        print_implicit_volumes(context, &planned.changes, &report.status);
        print_urls(context.printer, &report.status);

        // In these cases, the URLs do not show the revision to every client.
        for condition in report
            .verdicts
            .iter()
            .flat_map(|verdict| &verdict.conditions)
        {
            if matches!(
                condition.kind,
                ConditionKind::Maintenance | ConditionKind::AwaitsPromotion
            ) {
                context.printer.notice(&Notice::Condition {
                    problem: condition.sentence(),
                });
            }
        }
    }
    Ok(applied)
}

/// Prints what a revision changes, and its notices.
pub(super) fn print_changes(context: &Context, applied: &AppliedRevision) {
    for change in &applied.changes {
        context.printer.note(&describe(change));
    }
    context.printer.notices(&applied.notices);
}

pub(super) fn revision_line(applied: &AppliedRevision) -> String {
    if applied.changed {
        format!("Applied revision: {}\n", applied.revision)
    } else {
        format!("Applied revision: {} (unchanged)\n", applied.revision)
    }
}

/// Prints the URL of each route that leads to a service.
fn print_urls(printer: Printer, status: &Status) {
    for route in status
        .routes
        .iter()
        .filter(|route| route.redirect.is_none())
    {
        let scheme = if route.tls { "https" } else { "http" };
        let path = route.path.trim_end_matches('/');
        let host = route.domain.as_str().replace('*', "<any>");
        let url = format!("{scheme}://{host}{path}/");

        let mut missing = status.certs.iter().filter(|cert| cert.not_after.is_none());
        let later = if missing.any(|cert| cert.domain == route.domain) {
            " once its certificate is issued (see `jaco cert list`)"
        } else {
            ""
        };
        printer.note(&format!("{} is at {url}{later}", route.service));
    }
}

/// Prints a notice for each volume of a new service that its manifests do not declare.
fn print_implicit_volumes(context: &Context, changes: &[Change], status: &Status) {
    let is_new = |row: &&ReplicaRow| {
        let mut added = changes
            .iter()
            .filter(|change| change.action == ChangeAction::Added);
        added.any(|change| change.kind == "service" && change.name == row.service.as_str())
    };

    let mut reported = BTreeSet::new();
    for row in status.replicas.iter().filter(is_new) {
        for path in &row.volumes {
            if reported.insert((&row.service, path)) {
                context.printer.notice(&Notice::ImageVolume {
                    service: row.service.to_string(),
                    path: path.to_string(),
                    node: row.host.to_string(),
                });
            }
        }
    }
}
