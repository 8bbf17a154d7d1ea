//! Contexts: named clusters in the CLI, and the choice of the daemon that a command connects to.
//!
//! A cluster is shared as one line: `jaco://<CA hash and token>@<address>,<address>/<check>`. A
//! context file contains that line, followed by the CA certificate. A line can also be one or more
//! comma-separated `ssh://[user@]host[:port]` URLs, or `https://<token>@<domain>` for a session of
//! `jaco login`.

use std::net::Ipv6Addr;

use serde::Serialize;

use crate::cluster::node::NodeStatus;
use crate::cluster::token::JoinCredential;
use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;
use crate::health::view::cluster::ClusterStatus;
use crate::secret::Secret;

const API: &str = "jaco://";
const SSH: &str = "ssh://";
const HTTPS: &str = "https://";
/// Length of the hex checksum at the end of a line, which detects incomplete copies.
const CHECK_LENGTH: usize = 8;

/// The way to reach a cluster from another machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remote {
    /// Through the API of any member.
    Api(Access),
    /// Through the unix socket of any of these hosts, specified as `ssh://` URLs.
    Ssh(Vec<String>),
    /// Through the domain of `jaco api expose`.
    Exposed(DomainAccess),
}

/// A session on the domain of `jaco api expose`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DomainAccess {
    /// The domain, with an optional port.
    pub host: String,
    /// The PEM certificate of a CA that the system does not trust.
    pub ca_cert: Option<String>,
    pub token: Secret,
}

/// The addresses and credentials for calling a cluster's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// The `host:port` of each member, in the order in which they are tried.
    pub addresses: Vec<String>,
    /// Hex SHA-256 of the CA's public key.
    pub ca_hash: String,
    /// The CA's PEM certificate, once fetched. It remains usable after a CA rotation.
    pub ca_cert: Option<String>,
    /// The operator token.
    pub token: Secret,
}

impl Remote {
    /// Parses a context line or a context file.
    ///
    /// # Errors
    ///
    /// `validation_failed` if the text is malformed or truncated.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let refuse = |message: &str| {
            Error::new(ErrorCode::ValidationFailed, message).with("field", "context line")
        };
        let text = text.trim();
        let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
        let line = line.trim_end();
        if line.starts_with(SSH) {
            let urls = line.split(',');
            let is_right = urls.clone().all(is_ssh) && rest.is_empty();
            let remote = is_right.then(|| Remote::Ssh(urls.map(str::to_owned).collect()));
            return remote.ok_or_else(|| refuse("expected ssh://[user@]host[:port]"));
        }
        let ca_cert = (!rest.trim().is_empty()).then(|| format!("{}\n", rest.trim()));
        if let Some((token, host)) = line.strip_prefix(HTTPS).and_then(|own| own.split_once('@'))
            && is_word(token)
            && is_server(host)
        {
            return Ok(Remote::Exposed(DomainAccess {
                host: host.to_owned(),
                ca_cert,
                token: token.to_owned().into(),
            }));
        }
        if line.is_empty() {
            return Err(refuse(
                "the context line is empty; run `jaco context export` on a node to get one",
            ));
        }
        if !line.starts_with(API) {
            return Err(refuse(
                "this is not a context line; run `jaco context export` on a node to get one",
            ));
        }
        let access = access(line).ok_or_else(|| {
            refuse(
                "the context line is damaged or incomplete; copy it again, or run `jaco context \
                 export` on a node",
            )
        })?;
        Ok(Remote::Api(Access { ca_cert, ..access }))
    }

    /// Formats the context line, which contains the token. [`Remote::parse`] is the inverse.
    pub fn line(&self) -> Secret {
        match self {
            Remote::Api(access) => {
                let credential = JoinCredential {
                    ca_hash: access.ca_hash.clone(),
                    secret: access.token.to_string(),
                };
                let addresses = access.addresses.join(",");
                let body = format!("{API}{}@{addresses}/", credential.reveal());
                let check = check(&body);
                (body + &check).into()
            }
            Remote::Ssh(urls) => urls.join(",").into(),
            Remote::Exposed(access) => format!("{HTTPS}{}@{}", &*access.token, access.host).into(),
        }
    }

    /// Formats the contents of the context file.
    pub fn file(&self) -> Secret {
        let ca_cert = match self {
            Remote::Api(access) => access.ca_cert.as_deref().unwrap_or_default(),
            Remote::Exposed(access) => access.ca_cert.as_deref().unwrap_or_default(),
            Remote::Ssh(_) => "",
        };
        format!("{}\n{ca_cert}", &*self.line()).into()
    }

    /// Returns the addresses or SSH URLs, which contain no secrets.
    pub fn addresses(&self) -> Vec<String> {
        match self {
            Remote::Api(access) => access.addresses.clone(),
            Remote::Ssh(urls) => urls.clone(),
            Remote::Exposed(access) => vec![format!("{HTTPS}{}", access.host)],
        }
    }
}

fn access(line: &str) -> Option<Access> {
    let (body, checksum) = line.split_at_checked(line.len().checked_sub(CHECK_LENGTH)?)?;
    if check(body) != checksum {
        return None;
    }
    let (credential, addresses) = body.strip_circumfix(API, '/')?.split_once('@')?;
    let credential = JoinCredential::parse(credential)?;
    let addresses: Vec<String> = addresses.split(',').map(str::to_owned).collect();
    addresses.iter().all(|it| is_address(it)).then(|| Access {
        addresses,
        ca_hash: credential.ca_hash,
        ca_cert: None,
        token: credential.secret.into(),
    })
}

fn check(body: &str) -> String {
    sha256_hex(body.as_bytes())[..CHECK_LENGTH].to_owned()
}

/// Returns true for `host:port`, with an IPv6 address in brackets.
fn is_address(text: &str) -> bool {
    let parts = text.rsplit_once(':');
    parts.is_some_and(|(host, port)| is_host(host) && is_port(port))
}

/// Returns true for a host with an optional port.
pub fn is_server(text: &str) -> bool {
    is_host(text) || is_address(text)
}

fn is_port(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit()) && text.parse::<u16>().is_ok_and(|it| it > 0)
}

/// Returns true for a host that a shell or an option parser cannot misinterpret.
fn is_host(text: &str) -> bool {
    let inside = text.strip_circumfix('[', ']');
    match inside {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => is_word(text),
    }
}

fn is_word(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    text.bytes().all(allowed) && !text.is_empty() && !text.starts_with('-')
}

fn is_ssh(url: &str) -> bool {
    let Some(target) = url.strip_prefix(SSH) else {
        return false;
    };
    let (user, host) = target.split_once('@').unwrap_or(("root", target));
    is_word(user) && is_server(host)
}

/// Returns the API addresses of all members, reachable ones first.
pub fn addresses(status: &ClusterStatus) -> Vec<String> {
    let is_lost =
        |status: NodeStatus| matches!(status, NodeStatus::Joining | NodeStatus::Unreachable);
    let mut members: Vec<_> = status.nodes.iter().collect();
    members.sort_by_key(|node| is_lost(node.status));
    members.iter().map(|node| node.address.clone()).collect()
}

/// Splits a comma-separated list of addresses.
pub fn listed(addresses: &str) -> Vec<String> {
    let addresses = addresses.split(',').map(str::trim);
    let named = addresses.filter(|address| !address.is_empty());
    named.map(str::to_owned).collect()
}

/// Returns true if an address is the API of a member, by its advertised address or its hostname.
pub fn is_member(status: &ClusterStatus, address: &str) -> bool {
    status.nodes.iter().any(|node| {
        let port = node.address.rsplit(':').next().unwrap_or_default();
        address == node.address || address == format!("{}:{port}", node.hostname)
    })
}

/// The output of `jaco context list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ContextList {
    pub contexts: Vec<ContextRow>,
}

/// One context, without its token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ContextRow {
    pub name: String,
    /// True if commands use this context by default.
    pub current: bool,
    /// The addresses, in the order in which they are tried.
    pub addresses: Vec<String>,
}

/// The relation of a context to the cluster that `jaco cluster up` has just added hosts to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The context points to that cluster.
    SameCluster,
    /// The context points to another cluster, which the hosts have left.
    HostsLeft,
    Unrelated,
}

impl ContextRow {
    /// Returns the context's hosts other than `hosts`, which should be asked whether they belong to
    /// the same cluster. Returns `None` if the context is unrelated to `hosts`.
    pub fn other_hosts(&self, hosts: &[String]) -> Option<Vec<String>> {
        let uses_ssh = self.addresses.iter().all(|it| it.starts_with(SSH));
        let others = self.addresses.iter().filter(|it| !hosts.contains(it));
        (uses_ssh && (self.current || self.names_any(hosts))).then(|| others.cloned().collect())
    }

    /// Classifies the context from the answers of its other hosts. `None` is an unreachable host.
    pub fn claim(&self, hosts: &[String], is_node: &[Option<bool>]) -> Claim {
        let is_named = self.names_any(hosts);
        match (is_node.contains(&Some(false)), is_named) {
            (true, true) => Claim::HostsLeft,
            (true, false) => Claim::Unrelated,
            (false, _) if is_named || is_node.contains(&Some(true)) => Claim::SameCluster,
            (false, _) => Claim::Unrelated,
        }
    }

    fn names_any(&self, hosts: &[String]) -> bool {
        self.addresses.iter().any(|it| hosts.contains(it))
    }
}

/// The daemon that a command connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The API at this address.
    Server(String),
    /// The cluster of this context line.
    Line(Secret),
    /// The context with this name.
    Context(String),
    /// The daemon behind this socket.
    Socket(String),
}

/// The connection settings from either command-line flags or environment variables.
#[derive(Clone, Debug, Default)]
pub struct Named {
    pub server: Option<String>,
    pub line: Option<String>,
    pub context: Option<String>,
    pub socket: Option<String>,
}

impl Named {
    fn target(self) -> Option<Target> {
        let server = self.server.map(Target::Server);
        let line = self.line.map(|line| Target::Line(line.into()));
        let context = self.context.map(Target::Context);
        let socket = self.socket.map(Target::Socket);
        server.or(line).or(context).or(socket)
    }
}

/// Chooses the daemon. The order of precedence is flags, environment variables, the local daemon
/// and the current context.
///
/// A variable counts as set even if it is empty, so a CI pipeline with a missing secret cannot
/// change the cluster of the machine that it happens to run on.
pub fn target(
    flags: Named,
    variables: Named,
    local: Option<String>,
    current: Option<String>,
) -> Option<Target> {
    let named = flags.target().or_else(|| variables.target());
    named
        .or(local.map(Target::Socket))
        .or(current.map(Target::Context))
}
