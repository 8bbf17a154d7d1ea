//! `jaco plan` previews an apply or the loss of a node. `jaco why` explains the state, crashes and
//! placement of a replica.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use jaco_client::{GetQuery, messages, project};
use jaco_core::error::Error;
use jaco_core::forecast::Forecast;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::notice::Notice;
use jaco_core::status::replica::ReplicaDetail;
use jaco_core::status::verdict::DeploymentCondition;
use jaco_core::time::format_duration;
use jaco_core::use_cases::rehearsal::RehearsalReport;
use serde::Serialize;

use super::build::{self, BuildSettings, ImageReuse};
use super::inputs::{BundlePurpose, LoadedProject};
use super::rehearsal::{self, RehearsedUpdate};
use super::target::container;
use super::{change_line, plan_markdown, project_path};
use crate::args::{Format, PlanArgs};
use crate::connection::{client, with_retries};
use crate::printer::upper;
use crate::{Context, Failure};

/// The files of a plan.
#[derive(Default)]
struct PlannedFiles {
    /// The JSON of the bundle.
    bundle: Vec<u8>,
    blobs: BTreeMap<String, Vec<u8>>,
    notices: Vec<Notice>,
}

#[derive(Serialize)]
struct PlanOutput<'a> {
    #[serde(flatten)]
    plan: &'a Forecast,
    #[serde(skip_serializing_if = "Option::is_none")]
    rehearsal: Option<RehearsalReport>,
}

pub(crate) async fn run(context: &Context, args: &PlanArgs) -> Result<(), Failure> {
    if let Some(path) = &args.jaco {
        project_path::require_manifest(path)?;
    }

    let reads_files = args.lose.is_none()
        || context.environment.is_some()
        || args.inputs.images_from.is_some()
        || args.inputs.if_revision.is_some();
    let jaco = args
        .jaco
        .as_deref()
        .or(reads_files.then_some(Path::new("jaco.yaml")));
    let PlannedFiles {
        bundle,
        blobs,
        mut notices,
    } = match jaco {
        Some(jaco) => read_files(context, jaco, args).await?,
        None => PlannedFiles::default(),
    };

    let client = client(&context.global)?;
    let request = messages::PlanRequest {
        bundle,
        lose: args.lose.clone().unwrap_or_default(),
        pull: args.pull,
        accept_loss: Vec::from_iter(args.inputs.accepted_losses().subjects),
    };
    let plan = with_retries(|| client.plan(request.clone())).await?;
    context.printer.notices(&plan.notices);

    let mut text = format_plan(&plan);
    let mut rehearsal = None;
    if let Some(parent) = plan.deployment.as_ref().filter(|_| args.rehearse) {
        let update = RehearsedUpdate {
            parent,
            request: &request,
            blobs: &blobs,
            timeout: args.timeout,
        };
        text += &rehearsal::render(rehearsal.insert(update.run(context).await?));
    }

    if context.global.format == Format::Markdown {
        notices.extend_from_slice(&plan.notices);
        let subject = plan
            .deployment
            .as_ref()
            .map_or(request.lose.as_str(), |name| name.as_str());
        text = plan_markdown::render(subject, &text, &notices);
    }

    let output = PlanOutput {
        plan: &plan,
        rehearsal,
    };
    context.printer.document(&output, |_| text)?;
    match output.rehearsal.and_then(|report| report.failure) {
        Some(reason) => Err(Failure::NotConverged(reason)),
        None => Ok(()),
    }
}

async fn read_files(
    context: &Context,
    jaco: &Path,
    args: &PlanArgs,
) -> Result<PlannedFiles, Failure> {
    let purpose = if args.rehearse {
        BundlePurpose::Apply
    } else {
        BundlePurpose::Plan
    };
    let environment = context.environment.as_deref();
    let project = LoadedProject::load(
        context,
        project::read_environment(jaco, &args.files.compose, environment, args.strict)?,
        &args.files,
        &args.inputs,
        purpose,
    )
    .await?;
    let images = match project.promoted_builds()? {
        Some(images) => images,
        None if args.no_build => BTreeMap::new(),
        None if args.rehearse => {
            let settings = BuildSettings::local(&args.files, args.strict);
            build::images(context, &project.manifests, settings).await?
        }
        None => {
            let reuse = ImageReuse::Plan { pull: args.pull };
            build::current_images(context, &project.manifests, &args.files.profiles, reuse).await?
        }
    };

    let (mut bundle, mut notices) = project.resolve(args.strict, &images)?;
    if args.inputs.images_from.is_none() && !args.rehearse {
        let unbuilt = |service: &String| Notice::NotBuilt {
            service: service.to_string(),
        };
        notices.extend(images.keys().map(unbuilt));
    }

    Ok(PlannedFiles {
        blobs: take_bytes(&mut bundle.contents),
        bundle: serde_json::to_vec(&bundle).map_err(Error::internal)?,
        notices,
    })
}

fn format_plan(plan: &Forecast) -> String {
    let mut text = format_forecast(plan);

    if !plan.clients.is_empty() {
        text.push_str(&format!("Clients:\n  {}\n", plan.clients.join("\n  ")));
    }
    for (service, names) in &plan.changed_variables {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        text.push_str(&format!(
            "Changed variables of {service}: {}\n",
            names.join(", ")
        ));
    }
    if let Some(revision) = plan.current_revision {
        text.push_str(&format!(
            "Current revision: {revision} (deploy with --if-revision {revision})\n"
        ));
    }

    text
}

fn format_forecast(forecast: &Forecast) -> String {
    let mut lines: Vec<String> = forecast.changes.iter().map(change_line::describe).collect();
    let applied = forecast
        .deployment
        .iter()
        .zip(forecast.revision)
        .map(|(name, revision)| format!("{name} at revision {revision}"));
    let lost = forecast.node.iter().map(|node| format!("{node} lost"));
    let events: Vec<String> = applied.chain(lost).collect();
    lines.push(format!("With {}:", events.join(", then ")));

    let heading = lines.len();
    let placed = forecast.placed.iter();
    lines.extend(placed.map(|new| format!("  + {} on {}", new.replica, new.node)));
    let removed = forecast.removed.iter();
    lines.extend(removed.map(|id| format!("  - {id}")));
    let node = forecast.node.as_ref();
    let waiting = forecast.waiting.iter().zip(node.into_iter().cycle());
    lines
        .extend(waiting.map(|(id, node)| format!("  = {id} waits for {node}, which has its data")));
    lines.extend(
        forecast
            .volumes
            .iter()
            .map(|volume| format!("  = {volume}")),
    );
    let short = forecast.short.iter();
    lines
        .extend(short.map(|row| format!("  ! {}/{}: {}", row.deployment, row.service, row.reason)));

    // A replica that is replaced in place has a notice instead of a line.
    let changes_services = forecast
        .changes
        .iter()
        .any(|change| change.kind == "service");
    if lines.len() == heading && !changes_services {
        lines.push("  no replica would start, stop or move".to_owned());
    }
    lines.join("\n") + "\n"
}

pub(crate) async fn why(context: &Context, replica: String) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let query = GetQuery {
        consistent: context.global.consistent,
        ..GetQuery::named(container(context, &replica).await?)
    };
    let detail = with_retries(|| client.get_replica(query.clone())).await?;
    let explained = ExplainedReplica::of(context, detail).await?;

    context.printer.document(&explained, |explained| {
        let mut text = reasons(&explained.detail);
        for condition in &explained.conditions {
            text += &format!(
                "[{}] {}\n",
                condition.severity.as_str(),
                condition.sentence()
            );
        }
        text
    })
}

/// The output of `jaco why`.
#[derive(serde::Serialize)]
pub(super) struct ExplainedReplica {
    #[serde(flatten)]
    detail: ReplicaDetail,
    /// The conditions of its service, and those that concern no single service.
    conditions: Vec<DeploymentCondition>,
}

impl ExplainedReplica {
    pub(super) async fn of(context: &Context, detail: ReplicaDetail) -> Result<Self, Failure> {
        let report = super::status::verdicts(context, detail.row.deployment.as_str()).await?;
        let conditions = report
            .verdicts
            .into_iter()
            .flat_map(|verdict| verdict.conditions)
            .filter(|condition| {
                condition
                    .service
                    .as_ref()
                    .is_none_or(|name| *name == detail.row.service)
            })
            .collect();

        Ok(Self { detail, conditions })
    }
}

fn reasons(detail: &ReplicaDetail) -> String {
    let row = &detail.row;
    let mut lines = vec![format!(
        "{} is {} on {}",
        row.id,
        upper(&row.state),
        row.host
    )];

    let code = row.code.map(|code| format!("{code}: ")).unwrap_or_default();
    let message = row.message.iter();
    lines.extend(message.map(|message| format!("  because: {code}{message}")));
    if let Some(output) = row.details.get("health_check") {
        lines.push(format!("  last failed health check: {output}"));
    }
    if let Some(services) = row.details.get("services_down") {
        lines.push(format!("  services down: {services}"));
    }
    if let Some(advice) = row.details.get("advice") {
        lines.push(format!("  what to do: {}", advice.replace('\n', "\n    ")));
    }

    if detail.has_oom_kill {
        lines.push("  a process in it was killed for lack of memory".to_owned());
    }
    lines.push(format!("  restarts: {}", detail.restart_count));
    lines.extend(detail.crashes.iter().map(|crash| {
        let ran = format_duration(Duration::from_secs(crash.ran_seconds));
        let at = crash.at;
        let container = &crash.container;
        let reason = &crash.reason;
        format!("  crashed at {at} after {ran} (container {container}): {reason}")
    }));
    if detail.restart_count > 0 && !detail.crashes.is_empty() {
        lines.push(format!("  their logs: jaco logs {} --previous", row.id));
    }

    let fled = detail.fled_from.iter();
    lines.extend(fled.map(|node| format!("  replaces a replica that failed only on {node}")));
    let gates = detail.depends_on.iter();
    lines.extend(gates.map(|gate| {
        let word = if gate.satisfied { "met" } else { "waiting" };
        let service = &gate.service;
        let condition = &gate.condition;
        let state = &gate.state;
        format!("  depends on {service} ({condition}): {word}, currently {state}")
    }));

    let nodes = detail.placement.iter();
    lines.extend(nodes.map(|node| format!("  {}: {}", node.node, node.reason)));
    lines.join("\n") + "\n"
}
