//! Blocks of addresses, as configuration names them: `10.0.0.0/8`, or one address.
//!
//! Invariant (`tests/ingress_props.rs`): an address is in a block exactly if its leading bits are
//! those of the block.

use std::net::IpAddr;

/// Networks that are not routed on the Internet: RFC 1918, RFC 6598, loopback; unique local
/// and link-local addresses of IPv6.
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

/// The addresses that begin with the first `length` bits of `base`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Block {
    base: IpAddr,
    length: u8,
}

impl Block {
    /// Reads an address or a block; none for anything else. Bits behind the prefix do not count.
    pub fn read(text: &str) -> Option<Self> {
        let (base, length) = match text.split_once('/') {
            Some((base, length)) => (base, Some(length)),
            None => (text, None),
        };
        let base = base.parse::<IpAddr>().ok()?.to_canonical();
        let whole = Self::from(base).length;
        let length = match length {
            Some(digits) if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                digits.parse().ok().filter(|length| *length <= whole)?
            }
            Some(_) => return None,
            None => whole,
        };
        let base = match base {
            IpAddr::V4(v4) => {
                let behind = u32::MAX.checked_shr(length.into()).unwrap_or(0);
                IpAddr::from((v4.to_bits() & !behind).to_be_bytes())
            }
            IpAddr::V6(v6) => {
                let behind = u128::MAX.checked_shr(length.into()).unwrap_or(0);
                IpAddr::from((v6.to_bits() & !behind).to_be_bytes())
            }
        };
        Some(Self { base, length })
    }

    /// Its first address.
    pub fn base(&self) -> IpAddr {
        self.base
    }

    /// How many leading bits its addresses share.
    pub fn length(&self) -> u8 {
        self.length
    }

    /// True for one of its addresses.
    pub fn contains(&self, address: IpAddr) -> bool {
        let shared = match (self.base, address.to_canonical()) {
            (IpAddr::V4(base), IpAddr::V4(address)) => {
                (base.to_bits() ^ address.to_bits()).leading_zeros()
            }
            (IpAddr::V6(base), IpAddr::V6(address)) => {
                (base.to_bits() ^ address.to_bits()).leading_zeros()
            }
            _ => return false,
        };
        shared >= self.length.into()
    }

    /// True when it has every address of another one.
    pub fn covers(&self, other: &Self) -> bool {
        self.length <= other.length && self.contains(other.base)
    }
}

impl From<IpAddr> for Block {
    fn from(address: IpAddr) -> Self {
        let base = address.to_canonical();
        let length = if base.is_ipv4() { 32 } else { 128 };
        Self { base, length }
    }
}

/// The same addresses in blocks of which none covers another.
pub fn apart(blocks: impl IntoIterator<Item = Block>) -> Vec<Block> {
    let mut blocks: Vec<Block> = blocks.into_iter().collect();
    // What covers a block begins with it or before, and is larger.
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
pub(crate) fn private() -> impl Iterator<Item = Block> {
    PRIVATE.into_iter().filter_map(Block::read)
}
