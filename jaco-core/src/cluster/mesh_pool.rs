//! Mesh addresses: one /32 per node, from a dedicated pool.
//!
//! Invariant (`tests/node/network/mesh_props.rs`): no two members share a mesh address.

use std::fmt;
use std::net::Ipv4Addr;

use super::addresses::Pool;
use crate::id::MemberId;
use jaco_manifest::as_text;

/// A network of 14 to 65,534 mesh addresses: `/28` to `/16`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MeshPool {
    base: Ipv4Addr,
    prefix: u8,
}

impl MeshPool {
    /// Parses `a.b.c.d/n`, where `n` is between 16 and 28 and no host bits are set.
    pub fn parse(text: &str) -> Option<Self> {
        let (base, prefix) = text.split_once('/')?;
        let (base, prefix): (Ipv4Addr, u8) = (base.parse().ok()?, prefix.parse().ok()?);
        let pool = Self { base, prefix };
        let is_valid = (16..=28).contains(&prefix) && base.to_bits() & (pool.size() - 1) == 0;
        is_valid.then_some(pool)
    }

    /// Returns the network address.
    pub fn base(self) -> Ipv4Addr {
        self.base
    }

    /// Returns the prefix length.
    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// Returns true if `address` is in the pool.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        address.to_bits() & !(self.size() - 1) == self.base.to_bits()
    }

    /// Returns true if this pool does not overlap `pool`.
    pub fn is_disjoint_from(self, pool: Pool) -> bool {
        !pool.contains(self.base)
    }

    /// Returns the number of addresses, including the network and broadcast addresses.
    fn size(self) -> u32 {
        1 << (32 - u32::from(self.prefix))
    }

    /// Returns all host addresses, starting at an offset derived from `member` and wrapping around.
    pub(crate) fn hosts(self, member: MemberId) -> impl Iterator<Item = Ipv4Addr> {
        let (base, count) = (self.base.to_bits(), self.size() - 2);
        // The remainder is less than 2^16, so it fits.
        let first = (member.saturating_sub(1) % u64::from(count)) as u32;
        (0..count).map(move |step| Ipv4Addr::from_bits(base + 1 + (first + step) % count))
    }
}

impl fmt::Display for MeshPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.base, self.prefix)
    }
}

as_text!(MeshPool, "not a network from /16 to /28");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pool_must_be_aligned_and_sized_16_to_28() {
        for text in ["10.245.0.0/24", "10.245.0.0/16", "10.245.0.16/28"] {
            assert_eq!(MeshPool::parse(text).unwrap().to_string(), text);
        }
        for text in [
            "10.245.0.1/24",
            "10.245.0.0/15",
            "10.245.0.0/29",
            "10.245.0.0",
            "x/24",
        ] {
            assert_eq!(MeshPool::parse(text), None, "{text}");
        }
    }

    #[test]
    fn overlap_with_container_pool_is_detected() {
        let containers = Pool::parse("10.244.0.0/16").unwrap();
        let inside = MeshPool::parse("10.244.7.0/24").unwrap();
        let adjacent = MeshPool::parse("10.245.0.0/24").unwrap();
        assert!(!inside.is_disjoint_from(containers));
        assert!(adjacent.is_disjoint_from(containers));
    }
}
