//! Amazon Route 53, with requests signed by Signature Version 4.

use async_trait::async_trait;
use aws_lc_rs::hmac;
use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use jaco_core::certs::dns::RECORD_TTL;
use jaco_core::hash::{hex, sha256_hex};
use jaco_core::ports::{Clock, DnsProvider, DnsProviderError};
use jaco_core::secret::Secret;
use jaco_core::time::Timestamp;

use super::failure::refused;
use super::rest;
use crate::system::SystemClock;

pub(super) const API: &str = "https://route53.amazonaws.com";

/// Route 53 is a global service, whose requests are signed for this region.
const REGION: &str = "us-east-1";
const SIGNED_HEADERS: &str = "host;x-amz-date";

pub(super) struct Route53 {
    pub(super) api: String,
    pub(super) hosted_zone_id: String,
    pub(super) access_key_id: String,
    pub(super) secret_access_key: Secret,
}

impl Route53 {
    async fn change(&self, action: &str, name: &str, value: &str) -> Result<(), DnsProviderError> {
        let body = format!(
            "<ChangeResourceRecordSetsRequest \
             xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\"><ChangeBatch><Changes><Change>\
             <Action>{action}</Action><ResourceRecordSet><Name>{name}.</Name><Type>TXT</Type>\
             <TTL>{RECORD_TTL}</TTL><ResourceRecords><ResourceRecord><Value>\"{value}\"</Value>\
             </ResourceRecord></ResourceRecords></ResourceRecordSet></Change></Changes>\
             </ChangeBatch></ChangeResourceRecordSetsRequest>"
        );
        let path = format!("/2013-04-01/hostedzone/{}/rrset/", self.hosted_zone_id);
        let time = basic_format(SystemClock.now());
        let request = Request::post(format!("{}{path}", self.api))
            .header(
                AUTHORIZATION,
                self.authorization("route53", &path, &time, &body),
            )
            .header(CONTENT_TYPE, "application/xml")
            .header("x-amz-date", time);
        let (status, text) = rest::send(request, body).await?;
        if status.is_success() {
            return Ok(());
        }
        let message = text.split_once("<Message>");
        let message = message.and_then(|(_, rest)| rest.split('<').next());
        Err(refused(status, message.unwrap_or_default()))
    }

    /// Returns the `Authorization` header of a POST request without a query.
    pub(super) fn authorization(
        &self,
        service: &str,
        path: &str,
        time: &str,
        body: &str,
    ) -> String {
        let host = self.api.rsplit('/').next().unwrap_or_default();
        let request = format!(
            "POST\n{path}\n\nhost:{host}\nx-amz-date:{time}\n\n{SIGNED_HEADERS}\n{}",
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
}

/// Formats a time like `20150830T123600Z`.
pub(super) fn basic_format(time: Timestamp) -> String {
    let whole_seconds = Timestamp(time.0 - time.0 % 1_000);
    whole_seconds.to_string().replace(['-', ':'], "")
}
