use std::fmt;

use crate::v3::cluster::deployment::{Revision, RevisionCause};
use crate::v3::cluster::files::kind_name;
use crate::v3::manifest::spec::FileKind;

impl Revision {
    pub(crate) fn cause(&self) -> RevisionCause<'_> {
        RevisionCause::of(&self.cause)
    }
}

impl<'a> RevisionCause<'a> {
    pub(crate) fn of(text: &'a str) -> Self {
        Self::parse(text).unwrap_or(Self::Other(text))
    }

    fn parse(text: &'a str) -> Option<Self> {
        let cause = match text.split_once(' ').unwrap_or((text, "")) {
            ("apply", "") => Self::Apply,
            ("image", "update") => Self::ImageUpdate,
            ("restart", "") => Self::Restart(None),
            ("restart", service) => Self::Restart(Some(service)),
            ("rollback", target) => Self::Rollback(target.strip_prefix("to ")?.parse().ok()?),
            ("undelete", target) => Self::Undelete(target.strip_prefix("to ")?.parse().ok()?),
            ("scale", change) => {
                let (service, replicas) = change.rsplit_once('=')?;
                let replicas = replicas.parse().ok()?;
                Self::Scale { service, replicas }
            }
            ("secret", file) => Self::parse_file(FileKind::Secret, file)?,
            ("config", file) => Self::parse_file(FileKind::Config, file)?,
            _ => return None,
        };

        Some(cause)
    }

    fn parse_file(kind: FileKind, text: &'a str) -> Option<Self> {
        let (name, version) = text.split_once(" version ")?;

        Some(Self::NewFile {
            kind,
            name,
            version: version.parse().ok()?,
        })
    }
}

impl fmt::Display for RevisionCause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apply => f.write_str("apply"),
            Self::ImageUpdate => f.write_str("image update"),
            Self::Restart(None) => f.write_str("restart"),
            Self::Restart(Some(service)) => write!(f, "restart {service}"),
            Self::Rollback(to) => write!(f, "rollback to {to}"),
            Self::Undelete(to) => write!(f, "undelete to {to}"),
            Self::Scale { service, replicas } => write!(f, "scale {service}={replicas}"),
            Self::NewFile {
                kind,
                name,
                version,
            } => write!(f, "{} {name} version {version}", kind_name(*kind)),
            Self::Other(text) => f.write_str(text),
        }
    }
}
