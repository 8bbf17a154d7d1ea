//! Resolves external names for the daemon's own use.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use jaco_core::discovery::forward::{ForwardOutcome, Next, after};
use jaco_core::ports::{HostError, HostLookup};
use tokio::time::timeout;

use super::exchange::{self, NameCase};
use super::forwarder;

const DNS_PORT: u16 = 53;
/// Maximum number of a zone's name servers that are asked.
const MAX_NAME_SERVERS: usize = 8;
/// Maximum length of a chain of CNAME records.
const MAX_ALIASES: usize = 8;

/// A resolver that queries upstreams in order until one answers.
#[derive(Clone, Debug)]
pub struct UpstreamLookup {
    upstreams: Vec<SocketAddr>,
    timeout_each: Duration,
}

impl UpstreamLookup {
    /// Creates a resolver that waits at most `timeout_each` for each upstream.
    pub fn new(upstreams: Vec<SocketAddr>, timeout_each: Duration) -> Self {
        Self {
            upstreams,
            timeout_each,
        }
    }

    /// Returns the final answer of the first upstream that has one.
    async fn ask(&self, name: &Name, kind: RecordType) -> Result<Message, HostError> {
        for &upstream in &self.upstreams {
            let (outcome, answer) = self.ask_server(upstream, name, kind).await;
            if let (Next::Final, Some(answer)) = (after(outcome), answer) {
                return Ok(answer);
            }
        }
        Err(HostError::Failed(
            "no upstream resolver responded".to_owned(),
        ))
    }

    async fn ask_server(
        &self,
        server: SocketAddr,
        name: &Name,
        kind: RecordType,
    ) -> (ForwardOutcome, Option<Message>) {
        let mut question = Message::new(exchange::id(), MessageType::Query, OpCode::Query);
        question.metadata.recursion_desired = true;
        question.add_query(Query::query(name.clone(), kind));

        let mut name_case = NameCase::default();
        let asked = forwarder::ask(&question, server, &mut name_case);
        let asked = timeout(self.timeout_each, asked).await;
        asked.unwrap_or((ForwardOutcome::Failed, None))
    }

    /// Returns the name servers of the innermost zone above `name`.
    async fn name_servers(&self, name: &Name) -> Result<Vec<Name>, HostError> {
        let mut zone = name.base_name();
        while zone.num_labels() > 1 {
            let answer = self.ask(&zone, RecordType::NS).await?;
            let own = answer
                .answers
                .into_iter()
                .filter(|record| record.name == zone);
            let servers = own.filter_map(|record| match record.data {
                RData::NS(server) => Some(server.0),
                _ => None,
            });

            let servers: Vec<Name> = servers.take(MAX_NAME_SERVERS).collect();
            if !servers.is_empty() {
                return Ok(servers);
            }
            zone = zone.base_name();
        }
        Ok(Vec::new())
    }

    /// Returns true if `server` answers for `name` with authority, and without the TXT `value`.
    async fn server_lacks(&self, server: &Name, name: &Name, value: &str) -> bool {
        let found = self.addresses(&server.to_ascii()).await.unwrap_or_default();
        let Some(&address) = found.first() else {
            return false;
        };

        let server = SocketAddr::new(address, DNS_PORT);
        let (_, answer) = self.ask_server(server, name, RecordType::TXT).await;
        answer.is_some_and(|answer| answer.authoritative && !has_text(&answer, value))
    }
}

#[async_trait]
impl HostLookup for UpstreamLookup {
    async fn addresses(&self, name: &str) -> Result<BTreeSet<IpAddr>, HostError> {
        if let Ok(address) = name.parse() {
            return Ok(BTreeSet::from([address]));
        }
        let name = qualified(name)?;
        let of_v4 = addresses(&self.ask(&name, RecordType::A).await?);
        let of_v6 = addresses(&self.ask(&name, RecordType::AAAA).await?);
        Ok(of_v4.into_iter().chain(of_v6).collect())
    }

    async fn alias_target(&self, name: &str) -> Option<String> {
        let mut target = None;
        let mut name = qualified(name).ok()?;

        for _ in 0..MAX_ALIASES {
            let answer = self.ask(&name, RecordType::CNAME).await.ok()?;
            let own = answer
                .answers
                .into_iter()
                .find(|record| record.name == name);
            let Some(RData::CNAME(next)) = own.map(|record| record.data) else {
                return target;
            };
            name = next.0;
            target = Some(name.to_ascii().trim_end_matches('.').to_ascii_lowercase());
        }
        None
    }

    async fn lacks_text(&self, name: &str, value: &str) -> bool {
        let Ok(name) = qualified(name) else {
            return false;
        };

        let servers = self.name_servers(&name).await.unwrap_or_default();
        let asked = servers
            .iter()
            .map(|server| self.server_lacks(server, &name, value));
        join_all(asked).await.contains(&true)
    }
}

fn qualified(name: &str) -> Result<Name, HostError> {
    let mut name = Name::from_ascii(name).map_err(|error| HostError::Failed(error.to_string()))?;
    name.set_fqdn(true);
    Ok(name)
}

fn has_text(answer: &Message, value: &str) -> bool {
    answer.answers.iter().any(|record| match &record.data {
        RData::TXT(text) => text.txt_data.concat() == value.as_bytes(),
        _ => false,
    })
}

fn addresses(answer: &Message) -> BTreeSet<IpAddr> {
    if answer.response_code != ResponseCode::NoError {
        return BTreeSet::new();
    }
    let records = answer.answers.iter();
    let address = |data: &RData| match data {
        RData::A(address) => Some(IpAddr::V4(address.0)),
        RData::AAAA(address) => Some(IpAddr::V6(address.0)),
        _ => None,
    };
    records.filter_map(|record| address(&record.data)).collect()
}
