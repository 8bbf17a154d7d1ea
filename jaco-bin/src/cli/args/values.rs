//! Parsers for structured argument values.

use std::convert::Infallible;
use std::path::PathBuf;

use jaco_core::view::revision_diff::RevisionRange;

/// An argument that does not have the expected form.
#[derive(Debug, thiserror::Error)]
pub(in crate::cli) enum InvalidArgument {
    #[error("\"{0}\" is neither <key>=<value> nor <key>-")]
    Label(String),
    #[error("\"{0}\" is not <deployment>/<service>=<replicas>")]
    Scaling(String),
    #[error("\"{0}\" is not a duration like 90s, 10m or 24h")]
    Duration(String),
    #[error("\"{0}\" is not a domain name like shop.example.com")]
    Domain(String),
    #[error("\"{0}\" is not a revision like 3, or two like 2..5")]
    Revisions(String),
    #[error("expected a port such as 5432, or 15432:5432")]
    Ports,
    #[error("expected [user@]host or ssh://[user@]host[:port]")]
    Host,
    #[error("\"{0}\" is not <deployment>/<volume>")]
    Volume(String),
}

/// A label to set (`<key>=<value>`) or to remove (`<key>-`).
#[derive(Clone, Debug)]
pub(in crate::cli) struct LabelChange {
    pub(in crate::cli) key: String,
    pub(in crate::cli) value: Option<String>,
}

pub(super) fn label_change(text: &str) -> Result<LabelChange, InvalidArgument> {
    let (key, value) = match text.split_once('=') {
        Some((key, value)) => (key, Some(value.to_owned())),
        None => (text.strip_suffix('-').unwrap_or_default(), None),
    };
    if key.is_empty() {
        return Err(InvalidArgument::Label(text.to_owned()));
    }
    let key = key.to_owned();
    Ok(LabelChange { key, value })
}

/// A parsed `<deployment>/<service>=<replicas>` argument.
#[derive(Clone, Debug)]
pub(in crate::cli) struct Scaling {
    pub(in crate::cli) deployment: String,
    pub(in crate::cli) service: String,
    pub(in crate::cli) replicas: u32,
}

pub(super) fn scaling(text: &str) -> Result<Scaling, InvalidArgument> {
    let shape = || InvalidArgument::Scaling(text.to_owned());
    let (target, replicas) = text.split_once('=').ok_or_else(shape)?;
    let (deployment, service) = target.split_once('/').ok_or_else(shape)?;
    let replicas = replicas.parse().map_err(|_| shape())?;
    Ok(Scaling {
        deployment: deployment.to_owned(),
        service: service.to_owned(),
        replicas,
    })
}

/// Parses `3`, `2..5`, or `2..` for everything since revision 2.
pub(super) fn revisions(text: &str) -> Result<RevisionRange, InvalidArgument> {
    let number = |part: &str| {
        let number = (!part.is_empty()).then(|| part.parse()).transpose();
        number.map_err(|_| InvalidArgument::Revisions(text.to_owned()))
    };
    let (from, to) = text.split_once("..").unwrap_or(("", text));
    Ok(RevisionRange {
        from: number(from)?,
        to: number(to)?,
    })
}

/// Parses a duration such as `90s`, `10m`, `24h` or `7d` into seconds.
pub(in crate::cli) fn seconds(text: &str) -> Result<u64, InvalidArgument> {
    let shape = || InvalidArgument::Duration(text.to_owned());
    let unit = text.chars().last().ok_or_else(shape)?;
    let factor = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3_600,
        'd' => 86_400,
        _ => return Err(shape()),
    };
    let number: u64 = text[..text.len() - 1].parse().map_err(|_| shape())?;
    number.checked_mul(factor).ok_or_else(shape)
}

/// Checks that `text` is a valid domain for a route.
pub(in crate::cli) fn domain(text: &str) -> Result<String, InvalidArgument> {
    let wrong = || InvalidArgument::Domain(text.to_owned());
    jaco_core::manifest::is_domain(text)
        .then(|| text.to_owned())
        .ok_or_else(wrong)
}

/// Converts a path to an absolute path, so that it survives a change of working directory.
pub(super) fn absolute(path: &str) -> Result<PathBuf, Infallible> {
    Ok(std::path::absolute(path).unwrap_or_else(|_| path.into()))
}

/// Parses `<port>` or `<local port>:<port>` into the local port and the container port.
pub(super) fn ports(text: &str) -> Result<(u16, u16), InvalidArgument> {
    let (local, port) = text.split_once(':').unwrap_or((text, text));
    let parsed = local.parse().ok().zip(port.parse().ok());
    parsed
        .filter(|(_, port)| *port != 0)
        .ok_or(InvalidArgument::Ports)
}
