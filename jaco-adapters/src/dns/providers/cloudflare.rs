//! Cloudflare's API, version 4.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use http::Method;
use jaco_core::ingress::certs::dns::RECORD_TTL;
use jaco_core::ingress::dns_records::{RecordSet, RecordSetChange, RecordSetKind};
use jaco_core::ports::{DnsProvider, DnsProviderError};
use serde::Deserialize;
use serde_json::{Value, json};

use super::failure::unreadable_listing;
use super::pacing::RequestLimit;
use super::rest::JsonApi;

pub(super) const API: &str = "https://api.cloudflare.com/client/v4";

/// At most 1,200 requests in any five minutes. More would block the account for as long.
pub(super) const LIMIT: RequestLimit = RequestLimit {
    burst: 600,
    interval: Duration::from_millis(500),
};

const PAGE_SIZE: usize = 500;
/// Maximum number of records in a batch, on the free plan.
const BATCH_SIZE: usize = 200;
/// The TTL that stands for Cloudflare's own choice.
const AUTOMATIC_TTL: u32 = 1;

#[derive(Deserialize)]
struct CloudflareRecord {
    id: String,
    name: String,
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    content: String,
    ttl: u32,
    #[serde(default)]
    proxied: bool,
}

impl CloudflareRecord {
    fn value(&self) -> &str {
        self.content.trim_matches('"')
    }

    /// Returns the time for which clients cache the address. Behind the proxy, they never see it.
    fn seconds(&self) -> u32 {
        match self.ttl {
            _ if self.proxied => 0,
            AUTOMATIC_TTL => 300,
            seconds => seconds,
        }
    }

    fn to_set(&self) -> Option<RecordSet> {
        let kind = RecordSetKind::parse(&self.kind)?;
        Some(RecordSet::new(
            &self.name,
            kind,
            self.seconds(),
            [self.value()],
        ))
    }
}

pub(super) struct Cloudflare {
    pub(super) api: JsonApi,
    pub(super) zone: String,
}

impl Cloudflare {
    async fn records_path(&self) -> Result<String, DnsProviderError> {
        let zone = &self.zone;
        let zones = format!("/zones?name={zone}");
        let zones = self.api.call(Method::GET, &zones, None).await?;
        let Some(id) = zones["result"][0]["id"].as_str() else {
            return Err(DnsProviderError(format!(
                "the token has no access to the zone {zone}"
            )));
        };
        Ok(format!("/zones/{id}/dns_records"))
    }

    async fn list(&self, path: &str) -> Result<Vec<CloudflareRecord>, DnsProviderError> {
        let mut records = Vec::new();

        for page in 1_u64.. {
            let query = format!("{path}?page={page}&per_page={PAGE_SIZE}");
            let listed = self.api.call(Method::GET, &query, None).await?;
            let found = Vec::<CloudflareRecord>::deserialize(&listed["result"])
                .map_err(|_| unreadable_listing())?;

            let pages = listed["result_info"]["total_pages"].as_u64();
            let is_last = found.is_empty() || pages.is_some_and(|pages| page >= pages);
            records.extend(found);
            if is_last {
                break;
            }
        }
        Ok(records)
    }

    /// Returns the path of the zone's records, and the ID of this TXT record if it exists.
    async fn find(
        &self,
        name: &str,
        value: &str,
    ) -> Result<(String, Option<String>), DnsProviderError> {
        let path = self.records_path().await?;
        let query = format!("{path}?type=TXT&name.exact={name}");
        let records = self.api.call(Method::GET, &query, None).await?;
        let mut records = records["result"].as_array().into_iter().flatten();
        let record = records.find(|record| {
            let content = record["content"].as_str();
            content.is_some_and(|content| content.trim_matches('"') == value)
        });
        let id = record.and_then(|record| record["id"].as_str());
        Ok((path, id.map(str::to_owned)))
    }
}

#[async_trait]
impl DnsProvider for Cloudflare {
    async fn add(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        if let (path, None) = self.find(name, value).await? {
            let content = format!("\"{value}\"");
            let record =
                json!({"type": "TXT", "name": name, "content": content, "ttl": RECORD_TTL});
            self.api.call(Method::POST, &path, Some(record)).await?;
        }
        Ok(())
    }

    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        if let (path, Some(id)) = self.find(name, value).await? {
            self.api
                .call(Method::DELETE, &format!("{path}/{id}"), None)
                .await?;
        }
        Ok(())
    }

    async fn record_sets(&self, _: &BTreeSet<String>) -> Result<Vec<RecordSet>, DnsProviderError> {
        let records = self.list(&self.records_path().await?).await?;
        Ok(records
            .iter()
            .filter_map(CloudflareRecord::to_set)
            .collect())
    }

    async fn apply(&self, names: &[Vec<RecordSetChange>]) -> Result<(), DnsProviderError> {
        let path = self.records_path().await?;
        let records = self.list(&path).await?;

        let mut batch = RecordBatch::default();
        for change in names.iter().flatten() {
            batch.add(change, &records)?;
        }

        // One batch would delete first, and does not reach the name servers as one change.
        for (kind, entries) in [
            ("posts", batch.posts),
            ("patches", batch.patches),
            ("deletes", batch.deletes),
        ] {
            for chunk in entries.chunks(BATCH_SIZE) {
                let body = json!({kind: chunk});
                self.api
                    .call(Method::POST, &format!("{path}/batch"), Some(body))
                    .await?;
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct RecordBatch {
    posts: Vec<Value>,
    patches: Vec<Value>,
    deletes: Vec<Value>,
}

impl RecordBatch {
    fn add(
        &mut self,
        RecordSetChange { old, new }: &RecordSetChange,
        zone: &[CloudflareRecord],
    ) -> Result<(), DnsProviderError> {
        let of_name = zone
            .iter()
            .filter(|record| record.name.eq_ignore_ascii_case(&new.name));

        // A record without the proxy would reveal an address that the proxy hides.
        let is_proxied = of_name.clone().any(|record| record.proxied);
        let records = Vec::from_iter(of_name.filter(|record| record.kind == new.kind.as_str()));
        if records
            .iter()
            .any(|record| !old.values.contains(record.value()))
        {
            return Err(DnsProviderError::new(
                "the records have changed since they were read",
            ));
        }

        for value in &new.values {
            match records.iter().find(|record| record.value() == value) {
                Some(record) if record.seconds() <= new.ttl => {}
                Some(record) => self.patches.push(json!({"id": record.id, "ttl": new.ttl})),
                None => self.posts.push(json!({
                    "type": new.kind.as_str(),
                    "name": new.name,
                    "content": new.quoted(value),
                    "ttl": if is_proxied { AUTOMATIC_TTL } else { new.ttl },
                    "proxied": is_proxied,
                })),
            }
        }

        let unwanted = records
            .iter()
            .filter(|record| !new.values.contains(record.value()));
        self.deletes
            .extend(unwanted.map(|record| json!({"id": record.id})));
        Ok(())
    }
}
