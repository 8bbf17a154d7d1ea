//! The reason why a revision was created. `jaco history` shows its text form.

use std::fmt;

use jaco_manifest::as_text;

use super::audit::EventType;
use super::files::kind_name;
use crate::id::ServiceName;
use crate::manifest::spec::FileKind;

/// The reason why a revision was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RevisionCause {
    /// A client or a git source applied files.
    Apply,
    /// A watched tag has moved.
    ImageUpdate,
    /// This revision was restored.
    Rollback(u64),
    /// A deleted deployment came back with this revision.
    Undelete(u64),
    /// The release of a backup was restored.
    Restore,
    Scale {
        service: ServiceName,
        replicas: u32,
    },
    /// One service was restarted, or all of them.
    Restart(Option<ServiceName>),
    /// A secret or config of the cluster has a new version.
    NewFile {
        kind: FileKind,
        name: String,
        version: u64,
    },
}

as_text!(RevisionCause, "not the cause of a revision");

impl RevisionCause {
    /// Returns the type of the revision's audit event.
    pub(crate) fn event(&self) -> EventType {
        match self {
            Self::Apply | Self::Undelete(_) => EventType::Apply,
            Self::ImageUpdate => EventType::ImageUpdate,
            Self::Rollback(_) | Self::Restore => EventType::Rollback,
            Self::Scale { .. } => EventType::Scale,
            Self::Restart(_) => EventType::Restart,
            Self::NewFile { .. } => EventType::FileUpdate,
        }
    }

    pub(crate) fn goes_back(&self) -> bool {
        matches!(self, Self::Rollback(_) | Self::Undelete(_) | Self::Restore)
    }

    fn parse(text: &str) -> Option<Self> {
        let cause = match text.split_once(' ').unwrap_or((text, "")) {
            ("apply", "") => Self::Apply,
            ("restore", "") => Self::Restore,
            ("image", "update") => Self::ImageUpdate,
            ("restart", "") => Self::Restart(None),
            ("restart", service) => Self::Restart(Some(service.into())),
            ("rollback", target) => Self::Rollback(target.strip_prefix("to ")?.parse().ok()?),
            ("undelete", target) => Self::Undelete(target.strip_prefix("to ")?.parse().ok()?),
            ("scale", change) => {
                let (service, replicas) = change.rsplit_once('=')?;
                let replicas = replicas.parse().ok()?;
                Self::Scale {
                    service: service.into(),
                    replicas,
                }
            }
            ("secret", file) => Self::parse_file(FileKind::Secret, file)?,
            ("config", file) => Self::parse_file(FileKind::Config, file)?,
            _ => return None,
        };

        Some(cause)
    }

    fn parse_file(kind: FileKind, text: &str) -> Option<Self> {
        let (name, version) = text.split_once(" version ")?;

        Some(Self::NewFile {
            kind,
            name: name.to_owned(),
            version: version.parse().ok()?,
        })
    }
}

impl fmt::Display for RevisionCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apply => f.write_str("apply"),
            Self::Restore => f.write_str("restore"),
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
        }
    }
}
