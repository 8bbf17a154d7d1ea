//! Amazon Route 53, with requests signed by Signature Version 4.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use aws_lc_rs::hmac;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request};
use jaco_core::hash::{hex, sha256_hex};
use jaco_core::ingress::certs::dns::RECORD_TTL;
use jaco_core::ingress::dns_records::{RecordSet, RecordSetChange, RecordSetKind};
use jaco_core::ports::{Clock, DnsProvider, DnsProviderError};
use jaco_core::secret::Secret;
use jaco_core::time::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::failure::{refused, unreadable_listing};
use super::pacing::RequestLimit;
use super::rest::ApiAccount;
use crate::system::SystemClock;
use crate::transport::xml::XmlElement;

pub(super) const API: &str = "https://route53.amazonaws.com";

/// Five requests a second, with a margin for those that the network delays.
pub(super) const LIMIT: RequestLimit = RequestLimit {
    burst: 1,
    interval: Duration::from_millis(230),
};
/// Maximum number of records in a batch, and of the characters in their values.
const BATCH_RECORDS: usize = 1_000;
const BATCH_CHARACTERS: usize = 32_000;

/// Route 53 is a global service, whose requests are signed for this region.
const REGION: &str = "us-east-1";
const SIGNED_HEADERS: &str = "host;x-amz-date";
/// The characters that a signed query must encode.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

pub(super) struct Route53 {
    pub(super) api: String,
    pub(super) account: Arc<ApiAccount>,
    pub(super) hosted_zone_id: String,
    pub(super) access_key_id: String,
    pub(super) secret_access_key: Secret,
}

impl Route53 {
    async fn change(&self, action: &str, name: &str, value: &str) -> Result<(), DnsProviderError> {
        let set = RecordSet::new(name, RecordSetKind::Txt, RECORD_TTL, [value]);
        self.send_batch(&change_element(action, &set)).await
    }

    async fn send_batch(&self, changes: &str) -> Result<(), DnsProviderError> {
        let body = format!(
            "<ChangeResourceRecordSetsRequest \
             xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\"><ChangeBatch><Changes>\
             {changes}</Changes></ChangeBatch></ChangeResourceRecordSetsRequest>"
        );
        self.send(Method::POST, "rrset/", body).await.map(drop)
    }

    /// Requests a resource of the hosted zone, and returns the body of a successful response.
    async fn send(
        &self,
        method: Method,
        resource: &str,
        body: String,
    ) -> Result<String, DnsProviderError> {
        let target = format!("/2013-04-01/hostedzone/{}/{resource}", self.hosted_zone_id);
        let request = || {
            let time = basic_format(SystemClock.now());
            let authorization = self.authorization("route53", &method, &target, &time, &body);

            Request::builder()
                .method(&method)
                .uri(format!("{}{target}", self.api))
                .header(AUTHORIZATION, authorization)
                .header(CONTENT_TYPE, "application/xml")
                .header("x-amz-date", time)
        };
        let (status, text) = self.account.send(request, &body, is_busy).await?;
        if status.is_success() {
            return Ok(text);
        }

        let root = XmlElement::parse(&text);
        let message = root.as_ref().and_then(|root| root.text_of("Message"));
        Err(refused(status, message.unwrap_or_default()))
    }

    /// Returns the `Authorization` header of a request, whose query must be sorted and encoded.
    pub(super) fn authorization(
        &self,
        service: &str,
        method: &Method,
        target: &str,
        time: &str,
        body: &str,
    ) -> String {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let host = self.api.rsplit('/').next().unwrap_or_default();
        let request = format!(
            "{method}\n{path}\n{query}\nhost:{host}\nx-amz-date:{time}\n\n{SIGNED_HEADERS}\n{}",
            sha256_hex(body.as_bytes())
        );
        let scope = format!("{}/{REGION}/{service}/aws4_request", &time[..8]);
        let digest = sha256_hex(request.as_bytes());
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{digest}");
        // Each part of the scope derives the next key, and the last key signs the text.
        let secret = format!("AWS4{}", &*self.secret_access_key).into_bytes();
        let signature = scope.split('/').chain([&*text]).fold(secret, |key, part| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
            hmac::sign(&key, part.as_bytes()).as_ref().to_vec()
        });
        format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={SIGNED_HEADERS}, Signature={}",
            self.access_key_id,
            hex(&signature)
        )
    }
}

#[async_trait]
impl DnsProvider for Route53 {
    /// Replaces all values of the name. The core never uses one name for two orders at once.
    async fn add(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        self.change("UPSERT", name, value).await
    }

    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        self.change("DELETE", name, value).await
    }

    async fn record_sets(&self, _: &BTreeSet<String>) -> Result<Vec<RecordSet>, DnsProviderError> {
        let mut sets = Vec::new();
        let mut query = String::new();

        loop {
            let text = self
                .send(Method::GET, &format!("rrset{query}"), String::new())
                .await?;
            let page = XmlElement::parse(&text).ok_or_else(unreadable_listing)?;
            for xml in page.all("ResourceRecordSet") {
                sets.extend(record_set(xml)?);
            }

            let next = next_query(&page);
            match page.text_of("IsTruncated") {
                Some("false") => return Ok(sets),
                Some("true") if next != query => query = next,
                _ => return Err(unreadable_listing()),
            }
        }
    }

    async fn apply(&self, names: &[Vec<RecordSetChange>]) -> Result<(), DnsProviderError> {
        let (mut batch, mut records, mut characters) = (String::new(), 0, 0);

        // A batch is one transaction, which fails unless each deleted set matches exactly.
        for RecordSetChange { old, new } in names.iter().flatten() {
            let own_records = old.values.len() + new.values.len();
            let values = old.values.iter().chain(&new.values);
            let own_characters: usize = values.map(|value| new.quoted(value).len()).sum();

            if records + own_records > BATCH_RECORDS
                || characters + own_characters > BATCH_CHARACTERS
            {
                self.send_batch(&std::mem::take(&mut batch)).await?;
                (records, characters) = (0, 0);
            }
            records += own_records;
            characters += own_characters;

            for (action, set) in [("DELETE", old), ("CREATE", new)] {
                if !set.values.is_empty() {
                    batch += &change_element(action, set);
                }
            }
        }
        self.send_batch(&batch).await
    }
}

/// Returns true for the errors that Route 53 wants repeated. They have the status 400.
fn is_busy(text: &str) -> bool {
    let root = XmlElement::parse(text);
    let code = root.as_ref().and_then(|root| root.text_of("Code"));

    matches!(code, Some("Throttling" | "PriorRequestNotComplete"))
}

fn change_element(action: &str, set: &RecordSet) -> String {
    let RecordSet { name, ttl, .. } = set;
    let kind = set.kind.as_str();
    let mut records = String::new();
    for value in &set.values {
        let value = set.quoted(value).replace('&', "&amp;").replace('<', "&lt;");
        records += &format!("<ResourceRecord><Value>{value}</Value></ResourceRecord>");
    }

    format!(
        "<Change><Action>{action}</Action><ResourceRecordSet><Name>{name}.</Name>\
         <Type>{kind}</Type><TTL>{ttl}</TTL><ResourceRecords>{records}</ResourceRecords>\
         </ResourceRecordSet></Change>"
    )
}

/// Reads a `ResourceRecordSet`. Returns `None` for an unrelated type.
fn record_set(xml: &XmlElement) -> Result<Option<RecordSet>, DnsProviderError> {
    let field = |tag: &'static str| xml.text_of(tag).ok_or_else(unreadable_listing);
    let name = field("Name")?.replace("\\052", "*");
    let has_policy = ["AliasTarget", "SetIdentifier", "TrafficPolicyInstanceId"]
        .into_iter()
        .any(|tag| field(tag).is_ok());

    let (kind, ttl) = match RecordSetKind::parse(field("Type")?) {
        None => return Ok(None),
        Some(RecordSetKind::Mx) => (RecordSetKind::Mx, 0),
        Some(_) if has_policy => (RecordSetKind::Alias, 0),
        Some(kind) => (
            kind,
            field("TTL")?.parse().map_err(|_| unreadable_listing())?,
        ),
    };
    Ok(Some(RecordSet::new(
        &name,
        kind,
        ttl,
        xml.all("Value").into_iter().map(|value| &value.text),
    )))
}

/// Returns the query for the page after this one.
fn next_query(page: &XmlElement) -> String {
    let parameters = [
        ("identifier", "NextRecordIdentifier"),
        ("name", "NextRecordName"),
        ("type", "NextRecordType"),
    ];

    let pairs = parameters.into_iter().filter_map(|(key, tag)| {
        let value = utf8_percent_encode(page.text_of(tag)?, RESERVED);
        Some(format!("{key}={value}"))
    });
    format!("?{}", Vec::from_iter(pairs).join("&"))
}

/// Formats a time like `20150830T123600Z`.
pub(super) fn basic_format(time: Timestamp) -> String {
    let whole_seconds = Timestamp(time.0 - time.0 % 1_000);
    whole_seconds.to_string().replace(['-', ':'], "")
}
