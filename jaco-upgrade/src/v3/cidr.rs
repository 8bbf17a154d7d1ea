use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Block {
    base: IpAddr,
    length: u8,
}

impl Block {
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

    pub fn base(&self) -> IpAddr {
        self.base
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        IpNet::new(self.base, self.length)
            .is_ok_and(|block| block.contains(&address.to_canonical()))
    }

    pub fn covers(&self, other: &Self) -> bool {
        self.length <= other.length && self.contains(other.base)
    }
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
