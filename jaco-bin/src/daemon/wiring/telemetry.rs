//! What this daemon measures, and where it goes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use jaco_adapters::transport::otlp::Collector;
use jaco_core::ports::Consensus;
use jaco_core::view::{doctor, replica};

pub(in crate::daemon) use jaco_adapters::transport::otlp::Spans;
pub(in crate::daemon) use jaco_adapters::transport::spans::{SPANS, continue_trace, with_alias};

use super::listeners::listen;
use super::storage::MemberServices;
use crate::daemon::config::Config;

fn collector(config: &Config) -> Option<Collector> {
    let url = config.collector.as_ref()?;
    Some(Collector::new(url, "jacod", &config.hostname))
}

/// Begins to send spans, if there is a collector.
pub(in crate::daemon) fn spans(config: &Config) -> anyhow::Result<Option<Spans>> {
    let spans = collector(config).map(|collector| collector.spans());
    let spans = spans.transpose().map_err(anyhow::Error::msg);
    spans.context("JACO_OTLP_ENDPOINT")
}

/// How long to wait when another program has the port of the metrics.
const METRICS_RETRY_AFTER: Duration = Duration::from_secs(30);

/// Serves metrics if the configuration names an address, and sends them to a collector if there is
/// one.
pub(in crate::daemon) fn serve_metrics(config: &Config, services: &MemberServices) {
    let collector = collector(config);
    if config.metrics.is_none() && collector.is_none() {
        return;
    }
    let consensus = Arc::clone(&services.consensus);
    let replicas = move || {
        let counts = replica::counts(&consensus.snapshot()).into_iter();
        let named = counts.map(|((service, state), n)| ([service, state.as_str().to_owned()], n));
        named.collect()
    };
    let consensus = Arc::clone(&services.consensus);
    let problems = move || {
        let diagnosis = doctor::examine(&consensus.snapshot(), &consensus.status());
        let mut problems = BTreeMap::new();
        for finding in diagnosis.findings {
            let node = finding.node.map(|node| node.to_string());
            *problems.entry([node.unwrap_or_default()]).or_default() += 1;
        }
        problems
    };
    let metrics = &services.metrics;
    metrics.add_gauge(
        "jaco_replica_state",
        "Replicas of the cluster by state",
        ["service", "state"],
        Box::new(replicas),
    );
    metrics.add_gauge(
        "jaco_doctor_problems",
        "What `jaco doctor` has found, by node; without one for the cluster as a whole",
        ["node"],
        Box::new(problems),
    );
    if let Some(collector) = collector {
        tokio::spawn(Arc::clone(metrics).push(collector));
    }
    let Some(address) = config.metrics else {
        return;
    };
    let metrics = Arc::clone(metrics);
    tokio::spawn(async move {
        // Nobody who visits or deploys needs them.
        let mut listener = listen(address).await;
        while let Err(error) = &listener {
            tracing::warn!(subsystem = "api", %error, "no metrics for now");
            tokio::time::sleep(METRICS_RETRY_AFTER).await;
            listener = listen(address).await;
        }
        if let Ok(listener) = listener {
            metrics.serve(listener).await;
        }
    });
}
