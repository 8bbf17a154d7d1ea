//! The zones of Hetzner's Cloud API.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use http::Method;
use jaco_core::ingress::certs::dns::RECORD_TTL;
use jaco_core::ingress::dns_records::{RecordSet, RecordSetChange, RecordSetKind};
use jaco_core::ports::{DnsProvider, DnsProviderError};
use serde::Deserialize;
use serde_json::{Value, json};

use super::failure::{refused, unreadable_listing};
use super::rest::JsonApi;

pub(super) const API: &str = "https://api.hetzner.cloud/v1";

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const ACTION_TIMEOUT: Duration = Duration::from_secs(120);
const PAGE_SIZE: usize = 50;
/// The relative name of the zone itself.
const APEX: &str = "@";

#[derive(Deserialize)]
struct HetznerSet {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    /// `None` for the default of the zone.
    ttl: Option<u32>,
    records: Vec<HetznerRecord>,
}

#[derive(Deserialize)]
struct HetznerRecord {
    value: String,
}

impl HetznerSet {
    fn in_zone(&self, zone: &str) -> Option<RecordSet> {
        let name = match self.name.as_str() {
            APEX => zone.to_owned(),
            relative => format!("{relative}.{zone}"),
        };
        let kind = RecordSetKind::parse(&self.kind)?;
        let values = self.records.iter().map(|record| &record.value);

        Some(RecordSet::new(
            &name,
            kind,
            self.ttl.unwrap_or(u32::MAX),
            values,
        ))
    }
}

pub(super) struct Hetzner {
    pub(super) api: JsonApi,
    pub(super) zone: String,
}

impl Hetzner {
    fn relative_name<'a>(&self, name: &'a str) -> &'a str {
        if name == self.zone {
            return APEX;
        }
        let suffix = format!(".{}", self.zone);
        name.strip_suffix(&suffix).unwrap_or(name)
    }

    async fn has_records(&self, name: &str) -> Result<bool, DnsProviderError> {
        let (zone, relative) = (&self.zone, self.relative_name(name));
        let path = format!("/zones/{zone}/rrsets?name={relative}&type=TXT");
        let listed = self.api.call(Method::GET, &path, None).await?;
        Ok(listed["rrsets"][0].is_object())
    }

    /// Starts an action on the records of a name and type, and waits until it has finished.
    async fn act(
        &self,
        name: &str,
        kind: &str,
        action: &str,
        body: Value,
    ) -> Result<(), DnsProviderError> {
        let (zone, relative) = (&self.zone, self.relative_name(name));
        let path = format!("/zones/{zone}/rrsets/{relative}/{kind}/actions/{action}");
        let started = self.api.call(Method::POST, &path, Some(body)).await?;
        self.finish(action, started).await
    }

    async fn finish(&self, action: &str, started: Value) -> Result<(), DnsProviderError> {
        let finished = tokio::time::timeout(ACTION_TIMEOUT, self.follow(started)).await;
        let finished = finished.map_err(|_| DnsProviderError(format!("{action} timed out")))??;
        if finished["action"]["status"] == "success" {
            return Ok(());
        }
        let message = finished["action"]["error"]["message"].as_str();
        Err(refused(
            format!("{action} failed"),
            message.unwrap_or_default(),
        ))
    }

    async fn follow(&self, mut response: Value) -> Result<Value, DnsProviderError> {
        while response["action"]["status"] == "running" {
            tokio::time::sleep(POLL_INTERVAL).await;
            let path = format!("/actions/{}", response["action"]["id"]);
            response = self.api.call(Method::GET, &path, None).await?;
        }
        Ok(response)
    }
}

#[async_trait]
impl DnsProvider for Hetzner {
    async fn add(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        let mut body = json!({"records": records(value)});
        // The API rejects a TTL that differs from that of existing records, such as stale ones of
        // another ACME client.
        if !self.has_records(name).await? {
            body["ttl"] = RECORD_TTL.into();
        }
        self.act(name, "TXT", "add_records", body).await
    }

    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        let body = json!({"records": records(value)});
        self.act(name, "TXT", "remove_records", body).await
    }

    async fn record_sets(&self, _: &BTreeSet<String>) -> Result<Vec<RecordSet>, DnsProviderError> {
        let mut sets = Vec::new();

        for page in 1_u64.. {
            let path = format!(
                "/zones/{}/rrsets?page={page}&per_page={PAGE_SIZE}",
                self.zone
            );
            let listed = self.api.call(Method::GET, &path, None).await?;
            let found = Vec::<HetznerSet>::deserialize(&listed["rrsets"])
                .map_err(|_| unreadable_listing())?;

            sets.extend(found.iter().filter_map(|set| set.in_zone(&self.zone)));
            if found.is_empty() || listed["meta"]["pagination"]["next_page"].is_null() {
                break;
            }
        }
        Ok(sets)
    }

    async fn replace(&self, change: &RecordSetChange) -> Result<(), DnsProviderError> {
        let RecordSetChange { old, new, .. } = change;
        let name = self.relative_name(&new.name);
        let kind = new.kind.as_str();
        let sets = format!("/zones/{}/rrsets", self.zone);
        let records: Value = new
            .values
            .iter()
            .map(|value| json!({"value": new.quoted(value)}))
            .collect();

        if old.values.is_empty() {
            let body = json!({"name": name, "type": kind, "ttl": new.ttl, "records": records});
            let started = self.api.call(Method::POST, &sets, Some(body)).await?;
            return self.finish("create_rrset", started).await;
        }
        if new.values.is_empty() {
            let started = self
                .api
                .call(Method::DELETE, &format!("{sets}/{name}/{kind}"), None)
                .await?;
            return self.finish("delete_rrset", started).await;
        }

        if old.values != new.values {
            self.act(&new.name, kind, "set_records", json!({"records": records}))
                .await?;
        }
        if old.ttl != new.ttl {
            self.act(&new.name, kind, "change_ttl", json!({"ttl": new.ttl}))
                .await?;
        }
        Ok(())
    }
}

fn records(value: &str) -> Value {
    json!([{"value": format!("\"{value}\"")}])
}
