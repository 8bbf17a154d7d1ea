use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::v3::error::Error;
use crate::v3::hash::{hex, unhex};
use crate::v3::serde_text::as_text;

macro_rules! names {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(Arc<str>);

        impl $name {
            pub fn new(text: impl AsRef<str>) -> Self {
                Self(Arc::from(text.as_ref()))
            }

            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", &*self.0)
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self::new(text)
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self::new(text)
            }
        }

        impl std::borrow::Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }
    )*};
}

names! {
    ClusterId;
    DeploymentName;
    ServiceName;
    NodeName;
    NetworkName;
    ReplicaId;
    SpecHash;
    Identity;
    Domain;
    ReceiverName;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum IdentityKind {
    Direct,
    Source,
    Session { issuer: Identity },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeploymentKind {
    Ordinary,
    Preview,
    Rehearsal,
    Api,
}

impl Identity {
    pub fn origin(&self) -> Self {
        match self.kind() {
            IdentityKind::Session { issuer } => issuer,
            IdentityKind::Direct | IdentityKind::Source => self.clone(),
        }
    }

    pub(crate) fn system() -> Self {
        Self::new("system")
    }
}

pub(crate) const MAX_DEPLOYMENT_NAME: usize = 40;
const MAX_PREVIEW_NAME: usize = 22;
pub const REHEARSAL_PREFIX: &str = "rehearsal-";
pub const PREVIEW_ENVIRONMENT: &str = "preview";

impl DeploymentName {
    pub fn is_preview(&self) -> bool {
        match self.kind() {
            DeploymentKind::Preview | DeploymentKind::Rehearsal => true,
            DeploymentKind::Ordinary | DeploymentKind::Api => false,
        }
    }

    pub fn parent(&self) -> Option<Self> {
        Some(Self::new(self.0.split_once('.')?.0))
    }

    pub(crate) fn preview_name(&self) -> Option<&str> {
        Some(self.0.split_once('.')?.1)
    }

    pub fn is_rehearsal(&self) -> bool {
        self.kind() == DeploymentKind::Rehearsal
    }

    pub(crate) fn is_ordinary(&self) -> bool {
        is_dns_label(&self.0, MAX_DEPLOYMENT_NAME)
    }

    pub fn check_preview(&self) -> Result<Self, Error> {
        let name = self.preview_name().unwrap_or_default();
        // Two hyphens separate the name from the label of a further domain.
        let is_valid = is_dns_label(name, MAX_PREVIEW_NAME)
            && !name.contains("--")
            && name != PREVIEW_ENVIRONMENT;

        self.parent()
            .filter(|parent| is_valid && parent.is_ordinary())
            .ok_or_else(|| {
                let message = format!(
                    "preview name \"{name:.80}\" must be 1 to {MAX_PREVIEW_NAME} lower-case \
                 letters, digits and single inner hyphens, such as pr-12, and not \"preview\""
                );
                Error::invalid("preview", message)
            })
    }
}

impl NetworkName {
    pub fn shared(name: &str) -> Self {
        Self::new(format!("@{name}"))
    }

    pub fn is_shared(&self) -> bool {
        self.0.starts_with('@')
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MeshKey(pub [u8; 32]);

impl MeshKey {
    fn parse(text: &str) -> Option<Self> {
        unhex(text)?.try_into().ok().map(Self)
    }
}

impl fmt::Display for MeshKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

impl fmt::Debug for MeshKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

as_text!(MeshKey, "not 64 hex digits");

pub type MemberId = u64;

pub fn short_id(container: &str) -> &str {
    &container[..container.floor_char_boundary(12)]
}

pub fn is_dns_label(text: &str, max: usize) -> bool {
    let bytes = text.as_bytes();
    let inner = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit() || *b == b'-';
    !bytes.is_empty()
        && bytes.len() <= max
        && bytes.iter().all(inner)
        && bytes[0] != b'-'
        && bytes[bytes.len() - 1] != b'-'
}

pub fn is_domain(text: &str) -> bool {
    let labels: Vec<&str> = text.split('.').collect();
    let is_number = |label: &&str| label.bytes().all(|b| b.is_ascii_digit());
    let is_label = |label: &&str| is_dns_label(&label.to_ascii_lowercase(), 63);
    labels.len() > 1
        && text.len() <= 253
        && labels.iter().all(is_label)
        && !labels.iter().all(is_number)
}

pub fn is_address(text: &str) -> bool {
    text.parse::<std::net::Ipv4Addr>().is_ok()
}

pub const ANY_DOMAIN: &str = "*";

pub fn wildcard_of(host: &str) -> Option<String> {
    let (label, parent) = host.split_once('.')?;
    (!label.is_empty()).then(|| format!("*.{parent}"))
}

pub fn find_by_host<T>(host: &str, get: impl Fn(&str) -> Option<T>) -> Option<T> {
    get(host).or_else(|| {
        let host = host.to_ascii_lowercase();
        get(&host).or_else(|| get(&wildcard_of(&host)?))
    })
}
