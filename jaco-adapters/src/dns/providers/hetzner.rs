//! The zones of Hetzner's Cloud API.

use std::time::Duration;

use async_trait::async_trait;
use http::Method;
use jaco_core::certs::dns::RECORD_TTL;
use jaco_core::ports::{DnsProvider, DnsProviderError};
use serde_json::{Value, json};

use super::failure::refused;
use super::rest::JsonApi;

pub(super) const API: &str = "https://api.hetzner.cloud/v1";

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const ACTION_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Hetzner {
    pub(super) api: JsonApi,
    pub(super) zone: String,
}

impl Hetzner {
    fn relative_name<'a>(&self, name: &'a str) -> &'a str {
        let suffix = format!(".{}", self.zone);
        name.strip_suffix(&suffix).unwrap_or(name)
    }

    async fn has_records(&self, name: &str) -> Result<bool, DnsProviderError> {
        let (zone, relative) = (&self.zone, self.relative_name(name));
        let path = format!("/zones/{zone}/rrsets?name={relative}&type=TXT");
        let listed = self.api.call(Method::GET, &path, None).await?;
        Ok(listed["rrsets"][0].is_object())
    }

    /// Starts an action on the TXT records of a name, and waits until it has finished.
    async fn act(&self, name: &str, action: &str, body: Value) -> Result<(), DnsProviderError> {
        let (zone, relative) = (&self.zone, self.relative_name(name));
        let path = format!("/zones/{zone}/rrsets/{relative}/TXT/actions/{action}");
        let started = self.api.call(Method::POST, &path, Some(body)).await?;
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
        self.act(name, "add_records", body).await
    }

    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        let body = json!({"records": records(value)});
        self.act(name, "remove_records", body).await
    }
}

fn records(value: &str) -> Value {
    json!([{"value": format!("\"{value}\"")}])
}
