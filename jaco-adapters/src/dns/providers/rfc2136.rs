//! Dynamic updates (RFC 2136) over TCP, signed with TSIG (RFC 8945).
//!
//! The signature of the response is not checked: a forged success only makes the CA's validation
//! fail, and an update that rests on forged addresses fails its prerequisite.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use async_trait::async_trait;
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine};
use hickory_proto::ProtoError;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode, UpdateMessage};
use hickory_proto::rr::rdata::tsig::{TsigAlgorithm, TsigError, make_tsig_record, message_tbs};
use hickory_proto::rr::rdata::{TSIG, TXT};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use jaco_core::ingress::certs::dns::{RECORD_TTL, TsigHash};
use jaco_core::ingress::dns_records::{RecordSet, RecordSetChange, RecordSetKind};
use jaco_core::ports::{Clock, DnsProvider, DnsProviderError};

use super::failure::{REQUEST_TIMEOUT, refused};
use super::pacing::side_by_side;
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
            name: absolute(name)?,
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
    fn empty_update(&self) -> Result<Message, DnsProviderError> {
        let mut message = Message::new(exchange::id(), MessageType::Query, OpCode::Update);
        message.add_zone(Query::query(absolute(&self.zone)?, RecordType::SOA));
        Ok(message)
    }

    /// Adds a TXT record if `class` is `IN`, and deletes it if it is `NONE`.
    async fn update(
        &self,
        class: DNSClass,
        name: &str,
        value: &str,
    ) -> Result<(), DnsProviderError> {
        let ttl = if class == DNSClass::IN { RECORD_TTL } else { 0 };
        let text = text_data(value)?;
        let mut record = Record::from_rdata(absolute(name)?, ttl, text);
        record.dns_class = class;

        let mut message = self.empty_update()?;
        message.add_update(record);
        self.check(&self.send(message).await?, "update")
    }

    /// Returns the records of one name.
    async fn read(&self, name: &str) -> Result<Vec<RecordSet>, DnsProviderError> {
        let owner = absolute(name)?;
        let mut sets = Vec::new();

        for kind in [
            RecordType::A,
            RecordType::AAAA,
            RecordType::TXT,
            RecordType::MX,
        ] {
            let mut query = Message::new(exchange::id(), MessageType::Query, OpCode::Query);
            query.add_query(Query::query(owner.clone(), kind));
            let response = self.send(query).await?;
            if response.response_code != ResponseCode::NXDomain {
                self.check(&response, "query")?;
            }

            if !response.authoritative {
                // The name is delegated to another server.
                return Ok(vec![RecordSet::new(
                    name,
                    RecordSetKind::Alias,
                    0,
                    None::<&str>,
                )]);
            }
            for record in response
                .answers
                .iter()
                .filter(|record| record.name == owner)
            {
                let kind = RecordSetKind::parse(record.record_type().into());
                let values = [record.data.to_string()];
                sets.extend(kind.map(|kind| RecordSet::new(name, kind, record.ttl, values)));
            }
        }

        if !sets.is_empty() && !self.is_in_use(name).await? {
            sets.clear();
        }
        Ok(sets)
    }

    /// Returns true if a name has records of its own. Unlike a query, a prerequisite matches no
    /// wildcard (RFC 2136, section 1.1.3).
    async fn is_in_use(&self, name: &str) -> Result<bool, DnsProviderError> {
        let mut message = self.empty_update()?;
        message.add_pre_requisite(without_data(name, DNSClass::ANY, RecordType::ANY)?);

        let response = self.send(message).await?;
        if response.response_code == ResponseCode::NXDomain {
            return Ok(false);
        }
        self.check(&response, "update").map(|()| true)
    }

    async fn send(&self, mut message: Message) -> Result<Message, DnsProviderError> {
        let server = &self.server;
        self.key.sign(&mut message).map_err(DnsProviderError::new)?;

        tokio::time::timeout(REQUEST_TIMEOUT, exchange::tcp(&message, server))
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|error| DnsProviderError(format!("request to {server} failed: {error}")))
    }

    fn check(&self, response: &Message, request: &str) -> Result<(), DnsProviderError> {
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
        Err(refused(
            format!("{} rejected the {request}", self.server),
            reason,
        ))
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

    async fn record_sets(
        &self,
        names: &BTreeSet<String>,
    ) -> Result<Vec<RecordSet>, DnsProviderError> {
        // A wrong key or zone must fail even before the first route.
        self.is_in_use(&self.zone).await?;

        let mut sets = Vec::new();
        for read in side_by_side(names.iter().map(|name| self.read(name)).collect()).await {
            sets.extend(read?);
        }
        Ok(sets)
    }

    async fn apply(&self, names: &[Vec<RecordSetChange>]) -> Result<(), DnsProviderError> {
        let updates = names.iter().map(|changes| self.replace(changes));

        side_by_side(updates.collect()).await.into_iter().collect()
    }
}

impl DynamicUpdates {
    /// Applies the changes of a name at once, and only if its sets are still the old ones.
    async fn replace(&self, changes: &[RecordSetChange]) -> Result<(), DnsProviderError> {
        let mut message = self.empty_update()?;

        for RecordSetChange { old, new } in changes {
            let complete_set = |class| without_data(&old.name, class, record_type(old.kind));
            if old.values.is_empty() {
                message.add_pre_requisite(complete_set(DNSClass::NONE)?);
            } else {
                message.add_pre_requisites(records(old, 0)?);
                message.add_update(complete_set(DNSClass::ANY)?);
            }
            message.add_updates(records(new, new.ttl)?);
        }
        self.check(&self.send(message).await?, "update")
    }
}

fn record_type(kind: RecordSetKind) -> RecordType {
    match kind {
        RecordSetKind::A => RecordType::A,
        RecordSetKind::Aaaa => RecordType::AAAA,
        _ => RecordType::TXT,
    }
}

fn text_data(value: &str) -> Result<RData, DnsProviderError> {
    let text = TXT::try_new(std::iter::once(value.as_bytes())).map_err(DnsProviderError::new)?;
    Ok(RData::TXT(text))
}

fn records(set: &RecordSet, ttl: u32) -> Result<Vec<Record>, DnsProviderError> {
    let record = |value: &String| {
        let data = match set.kind {
            RecordSetKind::Txt => text_data(value)?,
            _ => value
                .parse::<IpAddr>()
                .map_err(DnsProviderError::new)?
                .into(),
        };
        Ok(Record::from_rdata(absolute(&set.name)?, ttl, data))
    };
    set.values.iter().map(record).collect()
}

/// Returns a record that stands for all of a name and type (RFC 2136, sections 2.4 and 2.5).
fn without_data(name: &str, class: DNSClass, kind: RecordType) -> Result<Record, DnsProviderError> {
    let mut record = Record::update0(absolute(name)?, 0, kind);
    record.dns_class = class;
    Ok(record)
}

fn absolute(name: &str) -> Result<Name, DnsProviderError> {
    let mut name = Name::from_ascii(name).map_err(DnsProviderError::new)?;
    name.set_fqdn(true);
    Ok(name)
}
