//! Creates and removes the TXT records of DNS-01 challenges for the certificate driver.

use std::sync::Arc;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::certs::{Challenge, Order, Stage};
use jaco_core::id::Domain;
use jaco_core::ingress::certs::dns::{self, ChallengeZone};
use jaco_core::ingress::certs::retries;
use jaco_core::ingress::dns_records::ChallengeCheck;
use jaco_core::ports::certificate_authority::Refusal;
use jaco_core::ports::{DnsProviderError, HostLookup};
use jaco_core::time::Timestamp;

use super::zone_providers::ZoneProviders;

pub(super) struct ChallengeRecords {
    pub(super) zones: Vec<ChallengeZone>,
    pub(super) providers: Arc<ZoneProviders>,
    pub(super) lookup: Arc<dyn HostLookup>,
}

#[derive(Clone, Copy)]
enum RecordChange {
    Add,
    Remove,
}

impl ChallengeRecords {
    /// Returns the reason why the record of a challenge would leave its domain without an address.
    pub(super) async fn obstacle(
        &self,
        state: &ClusterState,
        domain: &Domain,
        now: Timestamp,
    ) -> Option<String> {
        let check = ChallengeCheck::new(state, &self.zones, domain, now)?;
        let [below, next] = check.unused_names();
        let answers = [
            self.lookup.addresses(&below).await.ok()?,
            self.lookup.addresses(&next).await.ok()?,
        ];

        let names = check.own_names(&answers)?;
        let provider = self.providers.lock(check.zone).await?;
        check.obstacle(provider.record_sets(&names).await.ok().as_deref())
    }

    /// Creates the record of a challenge. If a CNAME delegates its name, replaces that by the
    /// target.
    pub(super) async fn add(&self, domain: &Domain, record: &mut Challenge) -> Result<(), Refusal> {
        let alias = self.lookup.alias_target(&record.token).await;
        if alias.is_some() {
            let wildcard = self.lookup.alias_target(&dns::unused_name(domain)).await;
            record.token = dns::delegated_name(domain, alias, wildcard.as_deref());
        }

        let Err(error) = self
            .change_with_retries(domain, record, RecordChange::Add)
            .await
        else {
            return Ok(());
        };

        // A request that timed out may have created the record.
        let _ = self.change(domain, record, RecordChange::Remove).await;
        let reason = format!("cannot create the TXT record {}: {error}", record.token);
        Err(Refusal::new(Stage::Challenge, reason))
    }

    /// Deletes the record of a challenge. A stale record is harmless, so a failure is only logged.
    pub(super) async fn remove(&self, domain: &Domain, record: &Challenge) {
        if let Err(error) = self
            .change_with_retries(domain, record, RecordChange::Remove)
            .await
        {
            let name = &record.token;
            tracing::warn!(subsystem = "acme", name, %error, "failed to delete TXT record");
        }
    }

    /// Returns true if the order has a record that has not reached all name servers yet.
    pub(super) async fn is_propagating(
        &self,
        domain: &Domain,
        order: &Order,
        now: Timestamp,
    ) -> bool {
        let Some((zone, record)) = dns::zone_for(&self.zones, domain).zip(order.dns_challenge())
        else {
            return false;
        };

        dns::awaits_propagation(zone, order, now)
            && self.lookup.lacks_text(&record.token, &record.answer).await
    }

    async fn change_with_retries(
        &self,
        domain: &Domain,
        record: &Challenge,
        change: RecordChange,
    ) -> Result<(), DnsProviderError> {
        let mut failures = 0;
        loop {
            let Err(error) = self.change(domain, record, change).await else {
                return Ok(());
            };

            failures += 1;
            tokio::time::sleep(retries::pause(failures).ok_or(error)?).await;
        }
    }

    async fn change(
        &self,
        domain: &Domain,
        record: &Challenge,
        change: RecordChange,
    ) -> Result<(), DnsProviderError> {
        let unknown =
            || DnsProviderError::new("a CNAME points to this name; add its zone to acme_dns");
        let zone = dns::zone_of_record(&self.zones, domain, &record.token).ok_or_else(unknown)?;
        let provider = self.providers.lock(&zone.name).await.ok_or_else(unknown)?;

        match change {
            RecordChange::Add => provider.add(&record.token, &record.answer).await,
            RecordChange::Remove => provider.remove(&record.token, &record.answer).await,
        }
    }
}
