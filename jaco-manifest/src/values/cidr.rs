//! CIDR blocks as written in the configuration: `10.0.0.0/8`, or a single address.
//!
//! Invariant (`tests/node/ingress/ingress_props.rs`): an address is in a block if and only if it
//! has the block's prefix.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// Networks that are not routed on the Internet: RFC 1918, RFC 6598, loopback, and IPv6 unique
/// local and link-local addresses.
const PRIVATE: [&str; 8] = [
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "::1",
    "fc00::/7",
    "fe80::/10",
];

/// A CIDR block: the addresses that share the first `length` bits of `base`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Block {
    base: IpAddr,
    length: u8,
}

impl Block {
    /// Parses an address or a CIDR block. Host bits are ignored.
    pub fn read(text: &str) -> Option<Self> {
        let (base, length) = match text.split_once('/') {
            Some((base, length)) => (base, Some(length)),
            None => (text, None),
        };
        let base = base.parse::<IpAddr>().ok()?.to_canonical();
        let length = match length {
            Some(digits) if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                digits.parse().ok()?
            }
            Some(_) => return None,
            None => Self::from(base).length,
        };
        let base = IpNet::new(base, length).ok()?.network();
        Some(Self { base, length })
    }

    /// Returns the first address of the block.
    pub fn base(&self) -> IpAddr {
        self.base
    }

    /// Returns the prefix length.
    pub fn length(&self) -> u8 {
        self.length
    }

    /// Returns true if `address` is in the block.
    pub fn contains(&self, address: IpAddr) -> bool {
        IpNet::new(self.base, self.length)
            .is_ok_and(|block| block.contains(&address.to_canonical()))
    }

    /// Returns true if this block contains all of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        self.length <= other.length && self.contains(other.base)
    }
}

/// Returns true if each block of `inner` lies within one of `outer`.
pub(crate) fn covers_all(outer: &[Block], inner: &[Block]) -> bool {
    outer == inner || within(inner, outer).len() == inner.len()
}

/// Returns the blocks of `inner` that lie within one of `outer`.
pub(crate) fn within(inner: &[Block], outer: &[Block]) -> Vec<Block> {
    let outer = without_covered(outer.iter().copied());

    inner
        .iter()
        .copied()
        .filter(|block| has_cover(&outer, block))
        .collect()
}

/// Returns true if `block` lies within one of `sorted`, which must come from [`without_covered`].
pub fn has_cover(sorted: &[Block], block: &Block) -> bool {
    let before = sorted.partition_point(|other| other.base <= block.base);

    sorted[..before]
        .last()
        .is_some_and(|nearest| nearest.covers(block))
}

impl fmt::Display for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.base, self.length)
    }
}

impl From<Block> for String {
    fn from(block: Block) -> Self {
        block.to_string()
    }
}

impl TryFrom<String> for Block {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::read(&text).ok_or_else(|| format!("{text:?} is not a CIDR block"))
    }
}

impl From<IpAddr> for Block {
    fn from(address: IpAddr) -> Self {
        let base = address.to_canonical();
        let length = if base.is_ipv4() { 32 } else { 128 };
        Self { base, length }
    }
}

/// Returns the blocks sorted, without those that are covered by another.
pub fn without_covered(blocks: impl IntoIterator<Item = Block>) -> Vec<Block> {
    let mut blocks: Vec<Block> = blocks.into_iter().collect();
    // After sorting, a covering block always precedes the blocks that it covers.
    blocks.sort_unstable();
    let mut apart: Vec<Block> = Vec::new();
    for block in blocks {
        if !apart.last().is_some_and(|last| last.covers(&block)) {
            apart.push(block);
        }
    }
    apart
}

/// Returns the blocks that are not routed on the Internet.
pub fn private() -> impl Iterator<Item = Block> {
    PRIVATE.into_iter().filter_map(Block::read)
}
