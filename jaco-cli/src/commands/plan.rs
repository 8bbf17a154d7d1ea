//! `jaco plan` previews an apply or the loss of a node. `jaco why` explains the state, crashes and
//! placement of a replica.

use std::path::Path;
use std::time::Duration;

use jaco_client::{GetQuery, messages, project};
use jaco_core::error::Error;
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::scheduler::forecast::Forecast;
use jaco_core::time::format_duration;
use jaco_core::view::replica::ReplicaDetail;

use super::apply;
use super::build::{self, ImageReuse};
use crate::args::PlanArgs;
use crate::connection::{client, with_retries};
use crate::printer::upper;
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, args: &PlanArgs) -> Result<(), Failure> {
    let here = || args.lose.is_none().then_some(Path::new("jaco.yaml"));
    let jaco = args.jaco.as_deref().or_else(here);
    let bundle = match jaco {
        Some(jaco) => {
            let manifests = project::read(jaco, &args.files.compose)?;
            let profiles = &args.files.profiles;
            let reuse = ImageReuse::Plan { pull: args.pull };
            let images = build::current_images(context, &manifests, profiles, reuse).await?;

            let mut bundle = apply::resolve(context, &manifests, profiles, false, &images)?;
            take_bytes(&mut bundle.contents);
            serde_json::to_vec(&bundle).map_err(Error::internal)?
        }
        None => Vec::new(),
    };

    let client = client(&context.global)?;
    let request = messages::PlanRequest {
        bundle,
        lose: args.lose.clone().unwrap_or_default(),
        pull: args.pull,
    };
    let forecast: Forecast = with_retries(|| client.plan(request.clone())).await?;

    apply::print_notices(context, &forecast.notices);
    context.printer.document(&forecast, format_forecast)
}

fn format_forecast(forecast: &Forecast) -> String {
    let mut lines: Vec<String> = forecast.changes.iter().map(apply::describe).collect();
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
        ..GetQuery::named(replica)
    };
    let detail = with_retries(|| client.get_replica(query.clone())).await?;
    context.printer.document(&detail, reasons)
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
    if let Some(services) = row.details.get("services_down") {
        lines.push(format!("  services down: {services}"));
    }
    if let Some(advice) = row.details.get("advice") {
        lines.push(format!("  what to do: {}", advice.replace('\n', "\n    ")));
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
