//! Parsers for structured argument values.

use std::convert::Infallible;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Arg, ArgAction};
use jaco_client::project::JACO;
use jaco_core::deployments::view::revision_diff::RevisionRange;
use jaco_core::id::is_address;
use jaco_core::manifest::{DomainChoice, is_domain};
use jaco_core::time::parse_duration;

/// An argument that does not have the expected form.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidArgument {
    #[error("\"{0}\" is neither <key>=<value> nor <key>-")]
    Label(String),
    #[error("\"{0}\" is not <deployment>/<service>=<replicas>")]
    Scaling(String),
    #[error("\"{0}\" is not a duration like 90s, 10m or 24h")]
    Duration(String),
    #[error("\"{0}\" is not a size like 512m or 2g")]
    Size(String),
    #[error("\"{0}\" is not a domain name like shop.example.com, or shop.example.com=web:8080")]
    Domain(String),
    #[error("\"{0}\" is not a revision like 3, or two like 2..5")]
    Revisions(String),
    #[error(
        "\"{0}\" is neither <name>=<value> nor the name of a variable that is set; the --env that \
         selects an environment goes before the command"
    )]
    Variable(String),
    #[error("expected a port such as 5432, or 15432:5432")]
    Ports,
    #[error("expected [user@]host or ssh://[user@]host[:port]")]
    Host,
    #[error("\"{0}\" is not <deployment>/<volume>")]
    Volume(String),
}

pub(super) fn bytes(text: &str) -> Result<u64, InvalidArgument> {
    jaco_core::manifest::settings::bytes(text).ok_or_else(|| InvalidArgument::Size(text.to_owned()))
}

/// A label to set (`<key>=<value>`) or to remove (`<key>-`).
#[derive(Clone, Debug)]
pub(crate) struct LabelChange {
    pub(crate) key: String,
    pub(crate) value: Option<String>,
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
pub(crate) struct Scaling {
    /// `None` for the deployment of the current folder.
    pub(crate) deployment: Option<String>,
    pub(crate) service: String,
    pub(crate) replicas: u32,
}

pub(super) fn scaling(text: &str) -> Result<Scaling, InvalidArgument> {
    let shape = || InvalidArgument::Scaling(text.to_owned());
    let (target, replicas) = text.split_once('=').ok_or_else(shape)?;
    let (deployment, service) = match target.split_once('/') {
        Some((deployment, service)) => (Some(deployment), service),
        None => (None, target),
    };
    let replicas = replicas.parse().map_err(|_| shape())?;

    Ok(Scaling {
        deployment: deployment.map(str::to_owned),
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

/// Parses a duration such as `90s`, `1h30m` or `7d` into whole seconds.
pub(crate) fn seconds(text: &str) -> Result<u64, InvalidArgument> {
    parse_duration(text)
        .filter(|duration| duration.subsec_nanos() == 0)
        .map(|duration| duration.as_secs())
        .ok_or_else(|| InvalidArgument::Duration(text.to_owned()))
}

/// Checks that `text` is a valid domain for a route, optionally followed by `=<service>:<port>`.
pub(crate) fn domain(text: &str) -> Result<String, InvalidArgument> {
    match DomainChoice::parse(text) {
        Some(choice) if is_domain(choice.domain()) || is_address(choice.domain()) => {
            Ok(text.to_owned())
        }
        _ => Err(InvalidArgument::Domain(text.to_owned())),
    }
}

/// Parses `<name>=<value>`, or completes `<name>` with its value in this process.
pub(super) fn variable(text: &str) -> Result<(String, String), InvalidArgument> {
    let invalid = || InvalidArgument::Variable(text.to_owned());
    if text.is_empty() || text.starts_with(['=', '-']) {
        return Err(invalid());
    }
    if let Some((name, value)) = text.split_once('=') {
        return Ok((name.to_owned(), value.to_owned()));
    }

    let value = std::env::var(text).map_err(|_| invalid())?;
    Ok((text.to_owned(), value))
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

/// Returns a parser that turns a project's folder into the path of its `jaco.yaml`.
pub(super) fn manifest_path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(manifest_of)
}

/// Returns the path of a project's `jaco.yaml`, from that or its folder.
pub(crate) fn manifest_of(path: PathBuf) -> PathBuf {
    if path == Path::new(".") {
        PathBuf::from(JACO)
    } else if path.is_dir() {
        path.join(JACO)
    } else {
        path
    }
}

/// Returns a hidden flag of Docker that asks for what `jaco` does anyway.
pub(super) fn implied(name: &'static str) -> Arg {
    Arg::new(name)
        .long(name)
        .action(ArgAction::SetTrue)
        .hide(true)
}
