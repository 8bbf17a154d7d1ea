//! Cloudflare's API, version 4.

use async_trait::async_trait;
use http::Method;
use jaco_core::certs::dns::RECORD_TTL;
use jaco_core::ports::{DnsProvider, DnsProviderError};
use serde_json::json;

use super::rest::JsonApi;

pub(super) const API: &str = "https://api.cloudflare.com/client/v4";

pub(super) struct Cloudflare {
    pub(super) api: JsonApi,
    pub(super) zone: String,
}

impl Cloudflare {
    /// Returns the path of the zone's records, and the ID of this record if it exists.
    async fn find(
        &self,
        name: &str,
        value: &str,
    ) -> Result<(String, Option<String>), DnsProviderError> {
        let zone = &self.zone;
        let zones = format!("/zones?name={zone}");
        let zones = self.api.call(Method::GET, &zones, None).await?;
        let Some(id) = zones["result"][0]["id"].as_str() else {
            return Err(DnsProviderError(format!(
                "the token has no access to the zone {zone}"
            )));
        };
        let path = format!("/zones/{id}/dns_records");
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
}
