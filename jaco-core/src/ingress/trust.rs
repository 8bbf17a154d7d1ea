//! Load balancers that are trusted to report a client's address (`ingress.trusted_proxies`).

use std::fmt;
use std::net::IpAddr;

use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::cidr::{self, Block};
use crate::error::{Error, ErrorCode};

/// An entry of `ingress.trusted_proxies`: an address or block with its PROXY header policy.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct TrustedProxy {
    /// An address, or a block like `10.0.0.0/8`.
    pub from: String,
    /// The policy for its connections. [`TrustedPeers::read`] rejects `None`: a wrong guess in
    /// either direction lets a client choose its own address.
    #[serde(default)]
    pub proxy: Option<ProxyHeaderPolicy>,
}

/// The policy for PROXY protocol headers from a trusted load balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProxyHeaderPolicy {
    /// Connections without a header are closed.
    Required,
    /// PROXY headers are not read, so sending one makes the request malformed.
    Off,
}

impl<'de> Deserialize<'de> for TrustedProxy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = TrustedProxy;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("{from: <block>, proxy: required | off}")
            }

            fn visit_str<E>(self, text: &str) -> Result<TrustedProxy, E> {
                Ok(TrustedProxy {
                    from: text.to_owned(),
                    proxy: None,
                })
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
    /// `config_invalid` for the first entry that is neither an address nor a block, or has no
    /// policy.
    pub fn read(list: &[TrustedProxy]) -> Result<Self, Error> {
        let block = |(index, entry): (usize, &TrustedProxy)| -> Result<_, Error> {
            let text = &entry.from;
            let refusal = |problem: String| {
                let key = format!("ingress.trusted_proxies[{index}]");
                Error::new(ErrorCode::ConfigInvalid, format!("{key}: {problem}"))
                    .with("field", &key)
            };

            let block = Block::read(text).ok_or_else(|| {
                refusal(format!(
                    "\"{text}\" is not an IP address or a block like 10.0.0.0/8"
                ))
            })?;
            let policy = entry.proxy.ok_or_else(|| {
                refusal(format!(
                    "write `{{from: \"{text}\", proxy: off}}` if this balancer speaks HTTP, or \
                     `proxy: required` if it forwards TCP with a PROXY header"
                ))
            })?;
            Ok((block, policy))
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

    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Returns true if `address` is trusted.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.preamble(address).is_some()
    }
}

/// Returns the address of the client if an untrusted `peer` names another one in a header.
///
/// A private peer is then a load balancer that is not listed. Its address must not count, or
/// `allow: [private]` would admit the entire Internet.
pub fn address_of_unlisted_proxy(peer: IpAddr) -> Option<IpAddr> {
    let peer = peer.to_canonical();
    let is_private = cidr::private().any(|block| block.contains(peer));

    (!is_private).then_some(peer)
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
