//! `jaco status`: shows or watches deployments, replicas, schedules, routes and certificates.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::Duration;

use futures::StreamExt;
use jaco_client::messages;
use jaco_core::id::{DeploymentKind, DeploymentName, NodeName, ServiceName};
use jaco_core::ingress::view::route::RouteRow;
use jaco_core::network::view::floating::FloatingRow;
use jaco_core::node::view::brief::brief;
use jaco_core::status::overview::{DeploymentRow, ReplicaList, ScheduledJobRow, StatusReport};
use jaco_core::status::replica::ReplicaRow;

use super::cert;
use super::target::{CommandTarget, deployment_of_environment, local_deployment};
use super::waiting::read_report;
use crate::args::{PsArgs, StatusArgs};
use crate::clock::now;
use crate::connection::{client, with_retries};
use crate::printer::{out, row, table, upper};
use crate::{Context, Failure};

const STALE: &str =
    "STALE: this node reaches no majority, and shows its last state; see `jaco doctor`";

pub(crate) async fn run(context: &Context, args: &StatusArgs) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let selected = deployment_of_environment(context)?;
    let request = request(context, args.target.as_deref().or(selected.as_deref())).await?;

    if !args.watch {
        let report = with_retries(|| client.report(request.clone())).await?;
        return context.printer.document(&report, render);
    }

    let in_place = std::io::stdout().is_terminal() && context.printer.is_table();
    loop {
        let mut stream = Box::pin(with_retries(|| client.watch_reports(request.clone())).await?);
        while let Some(status) = stream.next().await {
            let Ok(status) = status else { break };
            if in_place {
                out("\x1b[H\x1b[2J")?;
            }
            context.printer.item(&status, render)?;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Lists replicas only. Unlike `jaco status`, it defaults to the deployment of the current folder.
pub(crate) async fn ps(context: &Context, args: &PsArgs) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let local = local_deployment(context)?;
    let request = request(context, args.target.as_deref().or(local.as_deref())).await?;

    let report = with_retries(|| client.report(request.clone())).await?;
    warn_if_stale(context, &report);

    let mut rows = report.status.replicas;
    if !args.status.is_empty() {
        rows.retain(|row| args.status.iter().any(|state| state == row.state.as_str()));
    }

    context
        .printer
        .document(&ReplicaList { replicas: rows }, |list| {
            let rows = list.replicas.iter();
            if args.services {
                let services = BTreeSet::from_iter(rows.map(|row| format!("{}\n", row.service)));
                services.into_iter().collect()
            } else if context.global.quiet {
                rows.map(|row| format!("{}\n", row.id)).collect()
            } else {
                replicas(&list.replicas)
            }
        })
}

/// Builds the request for a target, or for all deployments.
async fn request(
    context: &Context,
    target: Option<&str>,
) -> Result<messages::StatusRequest, Failure> {
    let target = match target {
        Some(text) => CommandTarget::resolve(context, Some(text)).await?,
        None => CommandTarget::default(),
    };

    Ok(messages::StatusRequest {
        deployment: target.deployment,
        service: target.service,
        consistent: context.global.consistent,
    })
}

fn render(report: &StatusReport) -> String {
    let status = &report.status;
    let mut parts = Vec::from_iter(report.stale.then(|| format!("{STALE}\n")));
    if status.deployments.iter().any(DeploymentRow::is_listed) {
        parts.push(deployments(report, &status.deployments));
    } else {
        parts.push("no deployments: run `jaco deploy` next to a compose file\n".to_owned());
    }

    if !status.replicas.is_empty() {
        parts.push(replicas(&status.replicas));
    }
    if !status.schedules.is_empty() {
        parts.push(schedules(&status.schedules));
    }
    if !status.routes.is_empty() {
        parts.push(routes(&status.routes));
    }
    if !report.floating_addresses.is_empty() {
        parts.push(floating_addresses(&report.floating_addresses));
    }
    if !report.dns_problems.is_empty() {
        parts.push(format!(
            "DNS records:\n  {}\n",
            report.dns_problems.join("\n  ")
        ));
    }
    if !status.certs.is_empty() {
        parts.push(cert::render(&status.certs));
    }
    if !status.volumes.is_empty() {
        parts.push(super::volume_copies::render(&status.volumes));
    }
    parts.join("\n")
}

/// Reads the verdicts for a table of deployments: of one, or of all for an empty name.
pub(super) async fn verdicts(context: &Context, deployment: &str) -> Result<StatusReport, Failure> {
    read_report(context, deployment, context.global.consistent).await
}

pub(super) fn warn_if_stale(context: &Context, report: &StatusReport) {
    if report.stale {
        context.printer.note(STALE);
    }
}

/// Formats the verdicts on the `shown` deployments.
pub(super) fn deployments(report: &StatusReport, shown: &[DeploymentRow]) -> String {
    let all = report.status.deployments.iter().zip(&report.verdicts);
    let listed =
        all.filter(|(row, _)| row.is_listed() && shown.iter().any(|other| other.name == row.name));

    let rows = listed.map(|(row, verdict)| {
        let why: Vec<String> = verdict
            .conditions
            .iter()
            .map(|condition| brief(&condition.sentence()))
            .collect();
        let headline = if report.stale {
            "UNKNOWN".to_owned()
        } else {
            upper(&verdict.headline)
        };

        row![row.name, row.applied_revision, headline, why.join("; ")]
    });
    table(&["DEPLOYMENT", "REVISION", "STATUS", "WHY"], rows)
}

pub(super) fn replicas(rows: &[ReplicaRow]) -> String {
    let now = now();
    let rows = rows.iter().map(|row| {
        let up = row
            .started_at
            .map(|started| age(now.since(started)))
            .unwrap_or_default();
        let code = row.code.map(|code| format!("{code}: ")).unwrap_or_default();
        let message = row
            .message
            .as_deref()
            .map(|words| format!("{code}{}", brief(words)));

        row![
            row.id,
            upper(&row.state),
            row.host,
            row.image,
            row.address
                .map(|address| address.to_string())
                .unwrap_or_default(),
            up,
            message.unwrap_or_default()
        ]
    });

    let header = ["REPLICA", "STATE", "NODE", "IMAGE", "ADDRESS", "UP", "WHY"];
    table(&header, rows)
}

fn floating_addresses(rows: &[FloatingRow]) -> String {
    let rows = rows.iter().map(|row| {
        let standby: Vec<&str> = row.standby.iter().map(NodeName::as_str).collect();
        row![
            row.address,
            row.node.as_ref().map_or("-", NodeName::as_str),
            standby.join(", "),
            row.problem.as_deref().unwrap_or_default()
        ]
    });
    table(&["FLOATING ADDRESS", "NODE", "STANDBY", "WHY"], rows)
}

fn schedules(rows: &[ScheduledJobRow]) -> String {
    let now = now();
    let rows = rows.iter().map(|row| {
        let next = row
            .next_run_at
            .map(|at| format!("{at} (in {})", age(at.since(now))));
        row![
            format!("{}/{}", row.deployment, row.service),
            row.cron,
            row.timezone,
            next.unwrap_or_default()
        ]
    });
    table(&["JOB", "SCHEDULE", "TIME ZONE", "NEXT RUN"], rows)
}

/// Formats where a route leads: a service and its port, or the target of its redirect.
pub(super) fn destination(
    deployment: &DeploymentName,
    (service, port): (&ServiceName, u16),
    redirect: Option<&str>,
) -> String {
    match redirect {
        Some(target) => format!("redirect {target}"),
        None => backend(deployment, format_args!("{service}:{port}")),
    }
}

/// Formats the service behind a route.
pub(super) fn backend(deployment: &DeploymentName, service: impl std::fmt::Display) -> String {
    match deployment.kind() {
        DeploymentKind::Api => "JACO's API".to_owned(),
        _ => format!("{deployment}/{service}"),
    }
}

pub(super) fn routes(rows: &[RouteRow]) -> String {
    let mut header = vec!["ROUTE", "TO", "TLS"];
    if rows.iter().any(|row| !row.rules.is_empty()) {
        header.push("RULES");
    }

    let rows = rows.iter().map(|row| {
        let keys = row
            .rules
            .iter()
            .filter_map(|rule| rule.split([' ', ',']).next());
        let mut cells = vec![
            format!("{}{}", row.domain, row.path),
            destination(
                &row.deployment,
                (&row.service, row.port),
                row.redirect.as_deref(),
            ),
            if row.tls { "auto" } else { "off" }.to_owned(),
            keys.collect::<Vec<_>>().join(", "),
        ];
        cells.truncate(header.len());
        cells
    });
    table(&header, rows)
}

/// Formats a duration with a single unit, such as `5s`, `12m`, `3h` or `8d`.
fn age(span: Duration) -> String {
    let seconds = span.as_secs();
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}
