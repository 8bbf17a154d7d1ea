//! Dynamic updates (RFC 2136) over TCP, signed with TSIG (RFC 8945).
//!
//! The signature of the response is not checked: a forged success only makes the CA's validation
//! fail.

use std::io;

use async_trait::async_trait;
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine};
use hickory_proto::ProtoError;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode, UpdateMessage};
use hickory_proto::rr::rdata::tsig::{TsigAlgorithm, TsigError, make_tsig_record, message_tbs};
use hickory_proto::rr::rdata::{TSIG, TXT};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use jaco_core::certs::dns::{RECORD_TTL, TsigHash};
use jaco_core::ports::{Clock, DnsProvider, DnsProviderError};

use super::failure::{REQUEST_TIMEOUT, refused};
use crate::dns::exchange;
use crate::system::SystemClock;

/// The permitted clock difference in seconds, as RFC 8945 recommends.
const FUDGE: u16 = 300;

pub(super) struct TsigKey {
    name: Name,
    algorithm: TsigAlgorithm,
    secret: hmac::Key,
}

impl TsigKey {
    pub(super) fn new(name: &str, secret: &str, hash: TsigHash) -> Result<Self, DnsProviderError> {
        let (algorithm, digest) = match hash {
            TsigHash::HmacSha256 => (TsigAlgorithm::HmacSha256, hmac::HMAC_SHA256),
            TsigHash::HmacSha384 => (TsigAlgorithm::HmacSha384, hmac::HMAC_SHA384),
            TsigHash::HmacSha512 => (TsigAlgorithm::HmacSha512, hmac::HMAC_SHA512),
        };
        let secret = BASE64_STANDARD.decode(secret);
        let secret = secret.map_err(|_| DnsProviderError::new("key_secret must be base64"))?;
        Ok(Self {
            name: absolute(name).map_err(DnsProviderError::new)?,
            algorithm,
            secret: hmac::Key::new(digest, &secret),
        })
    }

    fn sign(&self, message: &mut Message) -> Result<(), ProtoError> {
        let (algorithm, seconds) = (self.algorithm.clone(), SystemClock.now().0 / 1_000);
        let tsig = TSIG::new(
            algorithm,
            seconds,
            FUDGE,
            Vec::new(),
            message.id,
            None,
            Vec::new(),
        );
        let mac = hmac::sign(&self.secret, &message_tbs(message, &tsig, &self.name)?);
        let record = make_tsig_record(self.name.clone(), tsig.set_mac(mac.as_ref().to_vec()));
        message.signature = Some(Box::new(record));
        Ok(())
    }
}

pub(super) struct DynamicUpdates {
    /// The primary server as `host:port`.
    pub(super) server: String,
    pub(super) zone: String,
    pub(super) key: TsigKey,
}

impl DynamicUpdates {
    /// Builds an update that adds a record if `class` is `IN`, and deletes it if it is `NONE`.
    fn message(&self, class: DNSClass, name: &str, value: &str) -> Result<Message, ProtoError> {
        let ttl = if class == DNSClass::IN { RECORD_TTL } else { 0 };
        let text = RData::TXT(TXT::new(vec![value.to_owned()]));
        let mut record = Record::from_rdata(absolute(name)?, ttl, text);
        record.dns_class = class;
        let mut message = Message::new(exchange::id(), MessageType::Query, OpCode::Update);
        message.add_zone(Query::query(absolute(&self.zone)?, RecordType::SOA));
        message.add_update(record);
        self.key.sign(&mut message)?;
        Ok(message)
    }

    async fn update(
        &self,
        class: DNSClass,
        name: &str,
        value: &str,
    ) -> Result<(), DnsProviderError> {
        let server = &self.server;
        let message = self
            .message(class, name, value)
            .map_err(DnsProviderError::new)?;
        let response = tokio::time::timeout(REQUEST_TIMEOUT, exchange::tcp(&message, server))
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|error| DnsProviderError(format!("request to {server} failed: {error}")))?;
        if response.response_code == ResponseCode::NoError {
            return Ok(());
        }
        let signature = response
            .additionals
            .iter()
            .find_map(|record| match &record.data {
                RData::TSIG(tsig) => tsig.error,
                _ => None,
            });
        let reason = match signature {
            Some(TsigError::BadSig) => "key_secret is wrong",
            Some(TsigError::BadKey) => "it does not allow this key_name and algorithm",
            Some(TsigError::BadTime) => "its clock differs by more than 5 minutes",
            _ => response.response_code.to_str(),
        };
        Err(refused(format!("{server} rejected the update"), reason))
    }
}

#[async_trait]
impl DnsProvider for DynamicUpdates {
    async fn add(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        self.update(DNSClass::IN, name, value).await
    }

    async fn remove(&self, name: &str, value: &str) -> Result<(), DnsProviderError> {
        self.update(DNSClass::NONE, name, value).await
    }
}

fn absolute(name: &str) -> Result<Name, ProtoError> {
    let mut name = Name::from_ascii(name)?;
    name.set_fqdn(true);
    Ok(name)
}
