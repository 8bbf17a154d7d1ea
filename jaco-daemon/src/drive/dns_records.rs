//! DNS record driver: on the leader, keeps the records of managed zones on the nodes that serve.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::Domain;
use jaco_core::ingress::dns_records::{
    RecordSetChange, ZoneFollower, ZoneGoal, ZonePlan, active_zones,
};
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::ports::{DnsProvider, DnsProviderError};
use parking_lot::Mutex;

use super::zone_providers::ZoneProviders;
use crate::member::LocalMember;
use crate::supervisor::{LoopSpec, Reconciler, TaskSet, report_progress, without_deadline};

pub(super) struct DnsRecordLoop {
    pub(super) member: LocalMember,
    pub(super) providers: Arc<ZoneProviders>,
    pub(super) tasks: TaskSet<Domain>,
    pub(super) follower: Arc<Mutex<ZoneFollower>>,
}

#[async_trait]
impl Reconciler for DnsRecordLoop {
    const SPEC: LoopSpec = LoopSpec {
        min_interval: ZoneFollower::INTERVAL,
        waits_for_upgrade: true,
        ..LoopSpec::new("dns_records", "dns")
    };
    type Error = DnsProviderError;

    async fn woken(&mut self) {
        self.tasks.finished().await;
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Self::Error> {
        let zones = active_zones(state);
        if zones.is_empty() || !self.member.consensus.status().is_leader() {
            self.tasks.cancel_all();
            *self.follower.lock() = ZoneFollower::default();

            // Otherwise, this would show only when the leader is lost and the records must change.
            return match zones.iter().find(|zone| !self.providers.has(zone)) {
                Some(zone) => Err(no_provider(&self.member, zone)),
                None => Ok(RESYNC_INTERVAL),
            };
        }

        let now = self.member.clock.now();
        let due = self.follower.lock().due(state, self.tasks.busy(), now);
        for goal in due {
            let attempt = ZoneAttempt {
                member: self.member.clone(),
                providers: Arc::clone(&self.providers),
                follower: Arc::clone(&self.follower),
                goal,
            };
            self.tasks.spawn(attempt.goal.zone().clone(), attempt.run());
        }
        Ok(ZoneFollower::INTERVAL)
    }
}

/// One attempt to bring a zone to its goal.
struct ZoneAttempt {
    member: LocalMember,
    providers: Arc<ZoneProviders>,
    follower: Arc<Mutex<ZoneFollower>>,
    goal: ZoneGoal,
}

impl ZoneAttempt {
    async fn run(self) {
        let report = self.synchronize().await.unwrap_or_else(|error| {
            let zone = self.goal.zone();
            tracing::warn!(subsystem = "dns", %zone, %error, "failed to read zone");
            self.goal.failure(&self.member.state(), error.to_string())
        });

        if let Some(report) = report {
            self.member.write_as_leader(report).await;
        }
    }

    /// Changes the records, and returns the report to commit.
    async fn synchronize(&self) -> Result<Option<Command>, DnsProviderError> {
        let zone = self.goal.zone();
        let turn = self
            .providers
            .lock(zone)
            .await
            .ok_or_else(|| no_provider(&self.member, zone))?;
        let provider = turn.as_ref();

        let mut errors = BTreeMap::new();
        let plan = match self.plan(provider).await? {
            Some(plan) if plan.changes.is_empty() => return Ok(plan.outcome(errors)),
            Some(plan) => plan,
            None => return Ok(None),
        };
        if !self.member.write_as_leader(plan.claim()).await {
            return Ok(None);
        }

        for (number, names) in plan.batches().into_iter().enumerate() {
            // The first batch is always sent, so that a goal that keeps changing makes progress.
            if !self.member.consensus.status().is_leader()
                || !self.goal.is_current(&self.member.state())
                || number > 0 && self.follower.lock().is_overtaken(zone)
            {
                return Ok(None);
            }

            let changes = Vec::from_iter(names.iter().map(|name| plan.changes[*name].clone()));
            if let Err(error) = apply(provider, &changes).await {
                tracing::warn!(subsystem = "dns", %zone, %error, "failed to change records");
                errors.extend(
                    names
                        .into_iter()
                        .map(|name| (name.clone(), error.to_string())),
                );
            }
        }

        Ok(self
            .plan(provider)
            .await?
            .and_then(|plan| plan.outcome(errors)))
    }

    async fn plan(
        &self,
        provider: &dyn DnsProvider,
    ) -> Result<Option<ZonePlan<'_>>, DnsProviderError> {
        // Each request has a timeout, but their number grows with the zone.
        let found = without_deadline(provider.record_sets(&self.goal.names_to_read())).await?;
        self.member.caught_up().await;

        Ok(ZonePlan::new(
            &self.member.state(),
            &self.goal,
            &found,
            self.member.clock.now(),
        ))
    }
}

async fn apply(
    provider: &dyn DnsProvider,
    names: &[Vec<RecordSetChange>],
) -> Result<(), DnsProviderError> {
    // Each request has a timeout, but the provider's limit may spread them out.
    without_deadline(provider.apply(names)).await?;
    report_progress();

    for change in names.iter().flatten() {
        tracing::info!(
            subsystem = "dns",
            name = change.new.name,
            kind = change.new.kind.as_str(),
            old = ?change.old.values,
            new = ?change.new.values,
            "records changed"
        );
    }
    Ok(())
}

fn no_provider(member: &LocalMember, zone: &Domain) -> DnsProviderError {
    DnsProviderError(format!(
        "acme_dns in the jacod.yaml of {} lacks the zone {zone}",
        member.name
    ))
}
