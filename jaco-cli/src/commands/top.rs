//! `jaco top`: shows resource usage, which a terminal refreshes, or slow requests.

use std::io::IsTerminal;
use std::time::Duration;

use jaco_client::messages;
use jaco_core::health::view::cluster::{NodeRow, Usage};
use jaco_core::health::view::top::{ReplicaUsage, RouteUsage, Top};
use jaco_core::ingress::view::slow_paths::{SlowPath, SlowPaths};
use jaco_core::notice::Notice;
use jaco_core::status::overview::StatusReport;

use super::status::{backend, deployments, verdicts};
use crate::connection::{client, with_retries};
use crate::printer::{out, row, table, upper};
use crate::{Context, Failure};

const REDRAW_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) async fn run(context: &Context) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let read = || client.top(messages::ReadRequest { consistent });
    let is_live = std::io::stdout().is_terminal() && context.printer.is_table();

    loop {
        let top: Top = with_retries(read).await?;
        let report = if top.changing.is_empty() {
            StatusReport::default()
        } else {
            verdicts(context, "").await?
        };

        if !is_live {
            return context.printer.document(&top, |top| render(top, &report));
        }

        let height = crossterm::terminal::size().map_or(usize::MAX, |(_, rows)| rows.into());
        let text = render(&top, &report);
        // Leave the last line free for the cursor.
        let lines: Vec<&str> = text.lines().take(height.saturating_sub(1)).collect();
        out(&format!("\x1b[H\x1b[2J{}\n", lines.join("\n")))?;
        tokio::time::sleep(REDRAW_INTERVAL).await;
    }
}

pub(crate) async fn slow(context: &Context) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let read = || client.slow_paths(messages::ReadRequest { consistent });
    let slow: SlowPaths = with_retries(read).await?;

    for (node, reason) in &slow.silent {
        context.printer.notice(&Notice::NodeSilent {
            node: node.to_string(),
            reason: reason.to_string(),
        });
    }
    context.printer.document(&slow, |slow| {
        if slow.paths.is_empty() {
            return "no request took a second or more in the last hour\n".to_owned();
        }
        let header = [
            "METHOD", "PATH", "TO", "SLOW", "ERRORS", "MEDIAN", "LONGEST", "LAST",
        ];
        table(&header, slow.paths.iter().map(slow_path))
    })
}

fn slow_path(path: &SlowPath) -> Vec<String> {
    let seconds = |millis| format!("{:.1} s", Duration::from_millis(millis).as_secs_f64());
    row![
        path.method,
        format!("{}{}", path.domain, path.path),
        backend(&path.deployment, &path.service),
        path.requests,
        path.errors,
        seconds(path.median_millis),
        seconds(path.max_millis),
        path.last_at
    ]
}

fn render(top: &Top, report: &StatusReport) -> String {
    let nodes = top.nodes.iter().map(|node: &NodeRow| {
        row![
            node.hostname,
            upper(&node.status),
            used(node.cpu, cores),
            used(node.memory, memory)
        ]
    });
    let replicas = top.replicas.iter().map(|replica: &ReplicaUsage| {
        row![
            replica.id,
            replica.host,
            replica.cpu_millis.map(cores).unwrap_or_default(),
            replica.memory_bytes.map(memory).unwrap_or_default(),
            upper(&replica.state)
        ]
    });

    let mut parts = vec![table(&["NODE", "STATUS", "CORES", "MEMORY"], nodes)];
    if !top.changing.is_empty() {
        parts.push(deployments(report, &top.changing));
    }

    let active = top.routes.iter().filter(|row| row.requests_per_minute > 0);
    let mut routes = active.map(route).peekable();
    if routes.peek().is_some() {
        let header = ["ROUTE", "TO", "REQUESTS/S", "ERRORS/S", "MEDIAN", "95%"];
        parts.push(table(&header, routes));
    }

    if !top.replicas.is_empty() {
        let header = ["REPLICA", "NODE", "CORES", "MEMORY", "STATE"];
        parts.push(table(&header, replicas) + "CORES and MEMORY are five-minute averages.\n");
    }
    parts.join("\n")
}

fn route(route: &RouteUsage) -> Vec<String> {
    row![
        format!("{}{}", route.domain, route.path),
        backend(&route.deployment, &route.service),
        per_second(route.requests_per_minute),
        per_second(route.errors_per_minute),
        route.median_micros.map(millis).unwrap_or_default(),
        route.p95_micros.map(millis).unwrap_or_default()
    ]
}

#[allow(clippy::cast_precision_loss)] // rounded to two decimals
fn per_second(rate: u64) -> String {
    format!("{:.2}", rate as f64 / 60.0)
}

#[allow(clippy::cast_precision_loss)] // rounded to one decimal
fn millis(micros: u64) -> String {
    format!("{:.1} ms", micros as f64 / 1e3)
}

/// Formats usage as `<used>/<capacity>`.
fn used(usage: Usage, text: fn(u64) -> String) -> String {
    let used = usage.used.map_or_else(|| "-".to_owned(), text);
    format!("{used}/{}", text(usage.capacity))
}

#[allow(clippy::cast_precision_loss)] // rounded to two decimals
fn cores(millis: u64) -> String {
    format!("{:.2}", millis as f64 / 1e3)
}

#[allow(clippy::cast_precision_loss)] // rounded to one decimal
fn memory(bytes: u64) -> String {
    match bytes >> 30 {
        0 => format!("{} MiB", bytes >> 20),
        _ => format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30)),
    }
}
