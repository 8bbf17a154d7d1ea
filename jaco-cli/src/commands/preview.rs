//! `jaco preview`: runs a branch next to production, and removes it again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use jaco_client::{Client, messages, project};
use jaco_core::deployments::view::previews::{PreviewList, PreviewRow, PreviewState};
use jaco_core::error::Error;
use jaco_core::id::DeploymentName;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::status::verdict::Headline;

use super::build::{self, BuildSettings};
use super::follow::require_converged;
use super::inputs::{BundlePurpose, LoadedProject};
use super::target::deployment_or_local;
use super::waiting::for_deletion_on_all_nodes;
use crate::args::{PreviewCommand, PreviewUp};
use crate::connection::{client, with_retries};
use crate::printer::{row, table, upper};
use crate::{Context, Failure};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(context: &Context, command: PreviewCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;

    match command {
        PreviewCommand::Up(args) => up(context, &client, &args).await,
        PreviewCommand::Down { name, waiting } => {
            let mut name = DeploymentName::new(name);
            if !name.is_preview() {
                name = DeploymentName::new(deployment_or_local(context, None).await?)
                    .preview(name.as_str());
            }

            // A pipeline also closes pull requests whose first build is still running.
            let outcome = match find(&client, &name).await? {
                Some(_) => format!("Closed {name}\n"),
                None => format!("{name} does not exist; its name is blocked for an hour\n"),
            };
            let receipt = with_retries(|| client.delete(named(&name))).await?;
            context.printer.document(&receipt, |_| outcome)?;
            for_deletion_on_all_nodes(context, name.as_str(), waiting).await
        }
        PreviewCommand::List { deployment } => {
            let request = messages::NameRequest {
                name: deployment.unwrap_or_default(),
                consistent: context.global.consistent,
            };
            let list = with_retries(|| client.previews(request.clone())).await?;
            context.printer.document(&list, render)
        }
    }
}

async fn up(context: &Context, client: &Client, args: &PreviewUp) -> Result<(), Failure> {
    let (name, mut manifests) = project::read_preview(&args.jaco, &args.files.compose, &args.name)?;
    let pattern = siblings(client, &name).await?.url_pattern;
    manifests.inputs_mut().preview_url = pattern.map(|url| url.replace("{name}", &args.name));

    let project = LoadedProject::load(
        context,
        manifests,
        &args.files,
        &args.inputs,
        BundlePurpose::Apply,
    )
    .await?;
    let images = match project.promoted_builds()? {
        Some(images) => images,
        None if args.no_build => BTreeMap::new(),
        None => {
            build::images(
                context,
                &project.manifests,
                BuildSettings::local(&args.files, true),
            )
            .await?
        }
    };

    let (mut bundle, _) = project.resolve(true, &images)?;
    let resets = args.reset && find(client, &name).await?.is_some();
    if resets || args.reopen {
        bundle.facts.reopens = true;
    }
    bundle.accepted.data = args.reset;

    let blobs = take_bytes(&mut bundle.contents);
    let request = messages::ApplyRequest {
        bundle: serde_json::to_vec(&bundle).map_err(Error::internal)?,
        // A pipeline often moves one tag for all commits of a pull request.
        pull: args.no_build,
        ..messages::ApplyRequest::default()
    };

    let removal = || wait_while(client, &name, PreviewState::Removing, args.waiting.timeout);
    removal().await?;
    if resets {
        // Files that the cluster refuses must not cost the preview.
        let trial = messages::ApplyRequest {
            dry_run: true,
            ..request.clone()
        };
        with_retries(|| client.apply_for(&bundle, trial.clone())).await?;
        with_retries(|| client.delete(named(&name))).await?;
        removal().await?;
    }

    let applied = with_retries(|| async {
        client.send_contents(name.as_str(), &blobs).await?;
        client.apply_for(&bundle, request.clone()).await
    })
    .await?;
    context.printer.notices(&applied.notices);

    if args.waiting.is_declined() {
        return context
            .printer
            .document(&applied, |_| format!("Starting {name}\n"));
    }

    let preview = await_data(client, &name, args.waiting.timeout).await?;
    require_converged(context, &applied, args.waiting.timeout).await?;
    if let Some(end) = preview.expires_at {
        context.printer.note(&format!("{name} runs until {end}"));
    }

    context.printer.document(&preview, |preview| {
        preview.urls.iter().flat_map(|url| [url, "\n"]).collect()
    })
}

/// Waits until the volumes of a preview or rehearsal have been restored and scrubbed.
pub(super) async fn await_data(
    client: &Client,
    name: &DeploymentName,
    seconds: u64,
) -> Result<PreviewRow, Failure> {
    let reason = match wait_while(client, name, PreviewState::Copying, seconds).await? {
        Some(preview) if preview.state == PreviewState::Open => return Ok(preview),
        Some(PreviewRow {
            failure: Some(reason),
            ..
        }) => format!("{name} got no data, and is removed: {reason}"),
        _ => format!("{name} was removed"),
    };

    Err(Failure::NotConverged(reason))
}

async fn wait_while(
    client: &Client,
    name: &DeploymentName,
    state: PreviewState,
    seconds: u64,
) -> Result<Option<PreviewRow>, Failure> {
    let began = Instant::now();

    loop {
        let preview = find(client, name).await?;
        if preview
            .as_ref()
            .is_none_or(|preview| preview.state != state)
        {
            return Ok(preview);
        }
        if began.elapsed().as_secs() >= seconds {
            let reason = format!("{name} is still {} after {seconds} s", upper(&state));
            return Err(Failure::NotConverged(reason));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn siblings(client: &Client, name: &DeploymentName) -> Result<PreviewList, Failure> {
    let parent = name.check_preview()?;

    with_retries(|| client.previews(named(&parent))).await
}

async fn find(client: &Client, name: &DeploymentName) -> Result<Option<PreviewRow>, Failure> {
    Ok(siblings(client, name)
        .await?
        .previews
        .into_iter()
        .find(|preview| preview.deployment == *name))
}

pub(super) fn named(name: &DeploymentName) -> messages::NameRequest {
    messages::NameRequest {
        name: name.to_string(),
        consistent: true,
    }
}

fn render(list: &PreviewList) -> String {
    if list.previews.is_empty() {
        return "no previews: run `jaco preview up <name>` to create one\n".to_owned();
    }

    let rows = list.previews.iter().map(|preview| {
        let details: Vec<&str> = preview
            .urls
            .iter()
            .chain(&preview.failure)
            .chain(&preview.problem)
            .map(String::as_str)
            .collect();
        let state = match preview.health {
            Some(Headline::Active) if preview.problem.is_some() => "FAILING".to_owned(),
            Some(Headline::Active) | None => upper(&preview.state),
            Some(health) => upper(&health),
        };

        row![
            preview.deployment,
            state,
            preview.commit.as_deref().unwrap_or("-"),
            preview
                .expires_at
                .map_or("-".to_owned(), |end| end.to_string()),
            details.join(" ")
        ]
    });
    table(&["PREVIEW", "STATE", "COMMIT", "EXPIRES", "DETAIL"], rows)
}
