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
use super::pacing::{RequestLimit, side_by_side};
use super::rest::JsonApi;

pub(super) const API: &str = "https://api.hetzner.cloud/v1";

/// An allowance of 3,600 requests, which gains one each second.
pub(super) const LIMIT: RequestLimit = RequestLimit {
    burst: 3_600,
    interval: Duration::from_secs(1),
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The number of actions that one request asks for.
const ACTIONS_PER_POLL: usize = 25;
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

/// The method, the path and the body of a request that starts an action.
type ZoneRequest = (Method, String, Option<Value>);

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

    fn action(&self, name: &str, kind: &str, action: &str, body: Value) -> ZoneRequest {
        let (zone, relative) = (&self.zone, self.relative_name(name));
        let path = format!("/zones/{zone}/rrsets/{relative}/{kind}/actions/{action}");

        (Method::POST, path, Some(body))
    }

    /// Returns the requests that make a change, in order.
    fn requests(&self, RecordSetChange { old, new }: &RecordSetChange) -> Vec<ZoneRequest> {
        let (name, kind) = (self.relative_name(&new.name), new.kind.as_str());
        let sets = format!("/zones/{}/rrsets", self.zone);
        let values = new.values.iter();
        let records: Value = values
            .map(|value| json!({"value": new.quoted(value)}))
            .collect();

        if old.values.is_empty() {
            let body = json!({"name": name, "type": kind, "ttl": new.ttl, "records": records});
            return vec![(Method::POST, sets, Some(body))];
        }
        if new.values.is_empty() {
            return vec![(Method::DELETE, format!("{sets}/{name}/{kind}"), None)];
        }

        let mut requests = Vec::new();
        if old.values != new.values {
            requests.push(self.action(&new.name, kind, "set_records", json!({"records": records})));
        }
        if old.ttl != new.ttl {
            requests.push(self.action(&new.name, kind, "change_ttl", json!({"ttl": new.ttl})));
        }
        requests
    }

    /// Starts the actions side by side, and waits until all have finished.
    async fn run(&self, requests: Vec<ZoneRequest>) -> Result<(), DnsProviderError> {
        let calls = requests.into_iter().map(|(method, path, body)| async move {
            Ok(self.api.call(method, &path, body).await?["action"].take())
        });
        let started: Vec<Result<Value, DnsProviderError>> = side_by_side(calls.collect()).await;

        let finished = self.finish(started.into_iter().collect::<Result<_, _>>()?);
        let finished = tokio::time::timeout(ACTION_TIMEOUT, finished).await;
        finished.map_err(|_| DnsProviderError::new("an action has timed out"))?
    }

    async fn finish(&self, mut actions: Vec<Value>) -> Result<(), DnsProviderError> {
        loop {
            actions.retain(|action| action["status"] != "success");
            if let Some(failed) = actions.iter().find(|action| action["status"] != "running") {
                let message = failed["error"]["message"].as_str();
                return Err(refused("an action has failed", message.unwrap_or_default()));
            }
            if actions.is_empty() {
                return Ok(());
            }

            tokio::time::sleep(POLL_INTERVAL).await;
            for running in std::mem::take(&mut actions).chunks(ACTIONS_PER_POLL) {
                let ids = running.iter().map(|action| format!("id={}", action["id"]));
                let path = format!("/actions?{}", Vec::from_iter(ids).join("&"));
                let listed = self.api.call(Method::GET, &path, None).await?;
                actions.extend(
                    Vec::<Value>::deserialize(&listed["actions"])
                        .map_err(|_| unreadable_listing())?,
                );
            }
        }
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
        self.run(vec![self.action(name, "TXT", "add_records", body)])
            .await
    }

    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        let body = json!({"records": records(value)});
        self.run(vec![self.action(name, "TXT", "remove_records", body)])
            .await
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

    async fn apply(&self, names: &[Vec<RecordSetChange>]) -> Result<(), DnsProviderError> {
        let mut queues = Vec::new();
        for changes in names {
            let requests = changes.iter().flat_map(|change| self.requests(change));
            queues.push(Vec::from_iter(requests).into_iter());
        }

        // Each round has the next request of every name.
        loop {
            let round = Vec::from_iter(queues.iter_mut().filter_map(Iterator::next));
            if round.is_empty() {
                return Ok(());
            }
            self.run(round).await?;
        }
    }
}

fn records(value: &str) -> Value {
    json!([{"value": format!("\"{value}\"")}])
}
