//! Sets up the daemon's metrics and traces.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use jaco_adapters::metrics::{Metrics, Samples};
use jaco_adapters::raft::RaftConsensus;
use jaco_adapters::transport::otlp::{Collector, Spans};
use jaco_adapters::transport::spans::{SPANS, continue_trace, with_alias};
use jaco_core::health::doctor;
use jaco_core::id::{DeploymentName, ReplicaId, ServiceName};
use jaco_core::node::health::supervision::LoopStatus;
use jaco_core::ports::Consensus;
use jaco_core::status::replica;
use jaco_core::status::verdict::verdict;
use jaco_core::trace::TraceParent;
use jaco_core::volumes::view::volume_copies::{self, CopyRow};
use jaco_daemon::Supervisor;
use jaco_daemon::config::Config;
use jaco_daemon::ports::Tracer;
use tracing::Span;

use super::host::listen;

fn collector(config: &Config) -> Option<Collector> {
    let url = config.collector.as_ref()?;
    Some(Collector::new(url, "jacod", &config.hostname))
}

/// Starts exporting spans if a collector is configured.
pub(in crate::daemon) fn spans(config: &Config) -> anyhow::Result<Option<Spans>> {
    collector(config)
        .map(|collector| collector.spans())
        .transpose()
        .map_err(anyhow::Error::msg)
        .context("JACO_OTLP_ENDPOINT")
}

pub(super) struct OpenTelemetryTracer;

impl Tracer for OpenTelemetryTracer {
    fn plan_span(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        parent: &TraceParent,
    ) -> Span {
        let name = format!("scheduler.reconcile.{service}");
        let span = tracing::info_span!(target: SPANS, "reconcile", otel.name = name, %deployment);
        continue_trace(&span, parent);
        span
    }

    fn start_span(&self, replica: &ReplicaId, parent: &TraceParent) -> Span {
        let span = tracing::info_span!(target: SPANS, "start container", %replica);
        continue_trace(&span, parent);
        with_alias(&span, "runtime.start_container")
    }
}

/// Delay before retrying when the metrics port cannot be bound.
const METRICS_RETRY_AFTER: Duration = Duration::from_secs(30);

fn count_conditions(raft: &RaftConsensus) -> BTreeMap<[String; 3], u64> {
    let state = raft.snapshot();
    let mut counts = BTreeMap::new();

    for (name, deployment) in &state.deployments {
        for condition in verdict(&state, deployment).conditions {
            let kind = serde_json::json!(condition.kind);
            let labels = [
                name.as_str(),
                condition.severity.as_str(),
                kind.as_str().unwrap_or_default(),
            ];
            *counts.entry(labels.map(str::to_owned)).or_default() += 1;
        }
    }
    counts
}

/// Serves metrics if `metrics_addr` is set, and pushes them to the collector if one is configured.
pub(in crate::daemon) fn serve_metrics(
    supervisor: &Arc<Supervisor>,
    config: &Config,
    raft: &Arc<RaftConsensus>,
    metrics: &Arc<Metrics>,
) {
    let collector = collector(config);
    if config.metrics.is_none() && collector.is_none() {
        return;
    }
    let replicas = |raft: &RaftConsensus| {
        let counts = replica::counts(&raft.snapshot()).into_iter();
        let named = counts.map(|((service, state), n)| ([service, state.as_str().to_owned()], n));
        named.collect()
    };
    let problems = |raft: &RaftConsensus| {
        let diagnosis = doctor::diagnose(&raft.snapshot(), &raft.status(), None);
        let mut problems = BTreeMap::new();
        for finding in diagnosis.findings {
            let node = finding.node.map(|node| node.to_string());
            *problems.entry([node.unwrap_or_default()]).or_default() += 1;
        }
        problems
    };

    add_loop_metrics(metrics, supervisor);
    metrics.add_gauge(
        "jaco_deployment_conditions",
        "Conditions of each deployment, as `jaco status` shows them",
        ["deployment", "severity", "kind"],
        while_open(raft, count_conditions),
    );
    add_volume_metrics(raft, metrics);
    metrics.add_gauge(
        "jaco_replica_state",
        "Replicas of the cluster by state",
        ["service", "state"],
        while_open(raft, replicas),
    );
    metrics.add_gauge(
        "jaco_doctor_problems",
        "Problems found by `jaco doctor`, by node; the label is empty for cluster-wide problems",
        ["node"],
        while_open(raft, problems),
    );
    if let Some(collector) = collector {
        supervisor.spawn_forever("metrics_push", Arc::clone(metrics).push(collector));
    }
    let Some(address) = config.metrics else {
        return;
    };
    let metrics = Arc::clone(metrics);
    supervisor.spawn_forever("metrics", async move {
        // Metrics are not essential, so keep retrying instead of failing the daemon.
        let mut listener = listen(address).await;
        while let Err(error) = &listener {
            tracing::warn!(subsystem = "api", %error, "failed to serve metrics; retrying");
            tokio::time::sleep(METRICS_RETRY_AFTER).await;
            listener = listen(address).await;
        }
        if let Ok(listener) = listener {
            metrics.serve(listener).await;
        }
    });
}

/// Samples raft without keeping it open. Raft holds the metrics, so that would be a cycle.
fn while_open<const LABELS: usize>(
    raft: &Arc<RaftConsensus>,
    sample: impl Fn(&RaftConsensus) -> BTreeMap<[String; LABELS], u64> + Send + Sync + 'static,
) -> Samples<LABELS> {
    let raft = Arc::downgrade(raft);
    Box::new(move || raft.upgrade().map(|raft| sample(&raft)).unwrap_or_default())
}

/// Returns one figure about the copies of a volume.
type CopyFigure = fn(&CopyRow) -> Option<u64>;

fn add_volume_metrics(raft: &Arc<RaftConsensus>, metrics: &Arc<Metrics>) {
    let gauges: [(_, _, CopyFigure); 8] = [
        (
            "jaco_volume_backup_timestamp_seconds",
            "Time of the newest backup of a volume",
            |row| Some(row.backup.as_ref()?.at.0 / 1_000),
        ),
        (
            "jaco_volume_backup_bytes",
            "Size of the files in the newest backup of a volume",
            |row| Some(row.backup.as_ref()?.bytes),
        ),
        (
            "jaco_volume_tested_timestamp_seconds",
            "Time of the newest backup of a volume that passed a test restore",
            |row| Some(row.tested_at?.0 / 1_000),
        ),
        (
            "jaco_volume_standby_timestamp_seconds",
            "Time of the data in the standby copy of a volume",
            |row| Some(row.standby_at?.0 / 1_000),
        ),
        (
            "jaco_volume_standby_synchronous",
            "1 if the standby of a volume with `standby: sync` would take over, otherwise 0",
            |row| Some(row.sync.as_ref()?.is_synchronous.into()),
        ),
        (
            "jaco_volume_standby_lag_bytes",
            "Write-ahead log that such a standby lacks, once it streams",
            |row| row.sync.as_ref()?.lag_bytes,
        ),
        (
            "jaco_volume_wal_since_timestamp_seconds",
            "Start of the window that the write-ahead log of a volume recovers",
            |row| Some(row.wal.as_ref()?.since?.0 / 1_000),
        ),
        (
            "jaco_volume_wal_stalled_timestamp_seconds",
            "End of that window, while the log is not being archived",
            |row| Some(row.wal.as_ref()?.until?.0 / 1_000),
        ),
    ];

    for (name, help, figure) in gauges {
        let samples = move |raft: &RaftConsensus| {
            let rows = volume_copies::status(&raft.snapshot(), None).volumes;
            rows.iter()
                .filter_map(|row| Some(([row.name()], figure(row)?)))
                .collect()
        };
        metrics.add_gauge(name, help, ["volume"], while_open(raft, samples));
    }
}

fn add_loop_metrics(metrics: &Metrics, supervisor: &Arc<Supervisor>) {
    let by_loop = |value: fn(&LoopStatus) -> u64| -> Samples<1> {
        let supervisor = Arc::clone(supervisor);
        Box::new(move || {
            let status = supervisor.status();
            status
                .loops()
                .iter()
                .map(|(name, status)| ([name.to_string()], value(status)))
                .collect()
        })
    };

    metrics.add_counter(
        "jaco_loop_passes",
        "Completed passes of a loop, including failed ones",
        ["loop"],
        by_loop(|status| status.passes),
    );
    metrics.add_counter(
        "jaco_loop_errors",
        "Failed passes of a loop",
        ["loop"],
        by_loop(|status| status.errors),
    );
    metrics.add_gauge(
        "jaco_loop_consecutive_errors",
        "Failed passes since the last successful one",
        ["loop"],
        by_loop(|status| status.consecutive_errors.into()),
    );
    metrics.add_gauge(
        "jaco_loop_stalled_seconds",
        "Time for which a running pass has made no progress",
        ["loop"],
        by_loop(|status| status.stalled_for().as_secs()),
    );
    metrics.add_gauge(
        "jaco_loop_last_run_timestamp_seconds",
        "End of the last pass",
        ["loop"],
        by_loop(|status| status.last_run.map_or(0, |at| at.0 / 1_000)),
    );

    let supervisor = Arc::clone(supervisor);
    let crashes = move || {
        let mut samples = BTreeMap::new();
        for (name, record) in supervisor.status().crashes() {
            for (cause, count) in &record.counts {
                samples.insert([name.clone(), cause.as_str().to_owned()], *count);
            }
        }
        samples
    };
    metrics.add_counter(
        "jaco_loop_crashes",
        "Crashes of a loop that restarted jacod; kept across restarts",
        ["loop", "cause"],
        Box::new(crashes),
    );
}
