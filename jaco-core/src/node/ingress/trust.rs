//! Load balancers that are trusted to report a client's address (`ingress.trusted_proxies`).

use std::fmt;
use std::net::IpAddr;

use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::cidr::Block;
use crate::error::{Error, ErrorCode};

/// An entry of `ingress.trusted_proxies`: an address or block, optionally with a PROXY header
/// policy.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct TrustedProxy {
    /// An address, or a block like `10.0.0.0/8`.
    pub from: String,
    /// The policy for PROXY headers on its connections.
    #[serde(default)]
    pub proxy: ProxyHeaderPolicy,
}

/// The policy for PROXY protocol headers from a trusted load balancer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProxyHeaderPolicy {
    /// Connections without a header are closed.
    Required,
    /// A header is read if present.
    #[default]
    Optional,
    /// PROXY headers are not read, so sending one makes the request malformed.
    Off,
}

impl From<&str> for TrustedProxy {
    fn from(from: &str) -> Self {
        Self {
            from: from.to_owned(),
            proxy: ProxyHeaderPolicy::default(),
        }
    }
}

impl<'de> Deserialize<'de> for TrustedProxy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = TrustedProxy;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a block, or {from: <block>, proxy: required | optional | off}")
            }

            fn visit_str<E>(self, text: &str) -> Result<TrustedProxy, E> {
                Ok(text.into())
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<TrustedProxy, A::Error> {
                TrustedProxy::deserialize(MapAccessDeserializer::new(map))
            }
        }
        deserializer.deserialize_any(Either)
    }
}

/// The trusted load balancers and their PROXY header policies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustedPeers {
    blocks: Vec<(Block, ProxyHeaderPolicy)>,
    /// The container and mesh networks, which are never trusted.
    never: Vec<Block>,
}

impl TrustedPeers {
    /// Parses the values of `ingress.trusted_proxies`.
    ///
    /// # Errors
    ///
    /// `config_invalid` for the first entry that is neither an address nor a block.
    pub fn read(list: &[TrustedProxy]) -> Result<Self, Error> {
        let block = |(index, entry): (usize, &TrustedProxy)| -> Result<_, Error> {
            let text = &entry.from;
            let block = Block::read(text).ok_or_else(|| {
                let key = format!("ingress.trusted_proxies[{index}]");
                let message =
                    format!("{key}: \"{text}\" is not an IP address or a block like 10.0.0.0/8");
                Error::new(ErrorCode::ConfigInvalid, message).with("field", &key)
            })?;
            Ok((block, entry.proxy))
        };
        let blocks = list.iter().enumerate().map(block);
        Ok(Self {
            blocks: blocks.collect::<Result<_, _>>()?,
            never: Vec::new(),
        })
    }

    /// Excludes `networks`, those of containers and the mesh, from the trusted addresses.
    #[must_use]
    pub fn without(mut self, networks: &[String]) -> Self {
        self.never
            .extend(networks.iter().filter_map(|text| Block::read(text)));
        self
    }

    /// Returns the PROXY header policy for a peer, or `None` if it is not trusted. If blocks
    /// overlap, the most specific one applies.
    pub fn preamble(&self, address: IpAddr) -> Option<ProxyHeaderPolicy> {
        if self.never.iter().any(|block| block.contains(address)) {
            return None;
        }
        let blocks = self.blocks.iter();
        let around = blocks.filter(|(block, _)| block.contains(address));
        let smallest = around.max_by_key(|(block, _)| block.length());
        smallest.map(|(_, preamble)| *preamble)
    }

    /// Returns true if a peer may omit its PROXY header, so that its clients could send their own.
    pub fn has_optional_header(&self) -> bool {
        self.blocks
            .iter()
            .any(|(_, policy)| *policy == ProxyHeaderPolicy::Optional)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Returns true if `address` is trusted.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.preamble(address).is_some()
    }
}

/// Returns the address of the client behind a chain of proxies: the last one that is not trusted.
/// `forwarded` holds the lines of `X-Forwarded-For`. Returns `None` if that entry is malformed.
pub fn client_address<'a>(
    peer: IpAddr,
    forwarded: impl DoubleEndedIterator<Item = &'a str>,
    is_trusted: impl Fn(IpAddr) -> bool,
) -> Option<IpAddr> {
    let mut client = peer.to_canonical();
    let mut earlier = forwarded.flat_map(|line| line.split(',')).map(str::trim);
    while is_trusted(client)
        && let Some(entry) = earlier.next_back()
    {
        let with_port = || entry.parse().ok().map(|it: std::net::SocketAddr| it.ip());
        let bare = entry.trim_matches(['[', ']']);
        client = bare.parse().ok().or_else(with_port)?.to_canonical();
    }
    Some(client)
}
