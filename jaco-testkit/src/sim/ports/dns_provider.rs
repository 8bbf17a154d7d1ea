//! A DNS provider whose requests are slow, fail with the network, and outlive their daemon.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::ingress::dns_records::{RecordSet, RecordSetChange};
use jaco_core::ports::{DnsProvider, DnsProviderError};
use tokio::time::sleep;

use super::access::HostAccess;

#[async_trait]
impl DnsProvider for HostAccess {
    async fn add(&self, _: &str, _: &str) -> Result<(), DnsProviderError> {
        self.cross_internet().await
    }

    async fn remove(&self, _: &str, _: &str) -> Result<(), DnsProviderError> {
        self.cross_internet().await
    }

    async fn record_sets(&self, _: &BTreeSet<String>) -> Result<Vec<RecordSet>, DnsProviderError> {
        let sets = self.cluster.checks.records.lock().list();
        self.cross_internet().await.map(|()| sets)
    }

    async fn apply(&self, names: &[Vec<RecordSetChange>]) -> Result<(), DnsProviderError> {
        for change in names.iter().flatten() {
            self.replace_set(change).await?;
        }
        Ok(())
    }
}

impl HostAccess {
    async fn replace_set(&self, change: &RecordSetChange) -> Result<(), DnsProviderError> {
        self.cross_internet().await?;

        let checks = Arc::clone(&self.cluster.checks);
        let latency = sleep(self.cluster.dice.millis(5..500));
        let set = change.new.clone();
        let write = async move {
            latency.await;
            checks.count("DNS changes");
            checks.require(checks.records.lock().write(set));
        };

        self.cluster.outside.run(write).await;
        self.cross_internet().await
    }

    async fn cross_internet(&self) -> Result<(), DnsProviderError> {
        self.delay(5..100).await;
        if self.cluster.network.misbehaves() {
            return Err(DnsProviderError::new("no response"));
        }
        Ok(())
    }
}
