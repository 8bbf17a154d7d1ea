use std::fmt;
use std::net::Ipv4Addr;

use crate::v3::id::MemberId;
use crate::v3::serde_text::as_text;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MeshPool {
    base: Ipv4Addr,
    prefix: u8,
}

impl MeshPool {
    pub fn parse(text: &str) -> Option<Self> {
        let (base, prefix) = text.split_once('/')?;
        let (base, prefix): (Ipv4Addr, u8) = (base.parse().ok()?, prefix.parse().ok()?);
        let pool = Self { base, prefix };
        let is_valid = (16..=28).contains(&prefix) && base.to_bits() & (pool.size() - 1) == 0;
        is_valid.then_some(pool)
    }

    fn size(self) -> u32 {
        1 << (32 - u32::from(self.prefix))
    }

    pub(super) fn hosts(self, member: MemberId) -> impl Iterator<Item = Ipv4Addr> {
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
