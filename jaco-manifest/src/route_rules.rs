//! The optional rules of an HTTP route. See `docs/guides/route-rules.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::values::cidr::{Block, covers_all, within, without_covered};
use crate::values::id::{DeploymentName, ServiceName};

/// What the ingress does with a request besides forwarding it. The default is a plain route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteRules {
    /// If set, the route has no service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<Redirect>,
    /// The clients that are admitted, or empty for all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<Block>,
    /// The clients that are rejected, even if `allow` contains them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deny: Vec<Block>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub basic_auth: Option<BasicAuth>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_auth: Option<ForwardAuth>,
    /// The `headers` of `forward_auth` whose values from the client the server sees.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub auth_client_headers: Vec<String>,
    /// Headers to set, by lower-case name. An empty value removes the header.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub request_headers: BTreeMap<String, String>,
    /// Like `request_headers`, for responses.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub response_headers: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub security_headers: bool,
    /// Maximum size of a request body, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_body: Option<u64>,
    /// Maximum time without traffic in a response or an upgraded connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_timeout: Option<Duration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limit: Option<RateLimit>,
    /// True if the route sets `compress: false`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uncompressed: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sticky: bool,
    /// The blob hashes of HTML pages, by status (`404`) or class (`5xx`).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub error_pages: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
    /// The same on all routes of a domain, which is a pattern.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_demand: Option<OnDemand>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cors: Option<Cors>,
    /// True if the service expects TLS on the route's port.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub upstream_tls: bool,
    /// True if the service's redirects get back the prefix that `strip_path` removes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub prefix_redirects: bool,
    /// The clients that reach the service during maintenance.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub maintenance_allow: Vec<Block>,
    /// The deployment that routed the domain of `forward_auth` when this route was applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_owner: Option<DeploymentName>,
}

/// The requests that scripts of other origins may send (cross-origin resource sharing).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cors {
    /// Origins such as `https://app.example.com`, or `*`.
    pub origins: Vec<String>,
    /// The allowed methods, or empty for all.
    pub methods: Vec<String>,
    /// The allowed request headers, or empty for all.
    pub headers: Vec<String>,
    /// The response headers that scripts may read.
    pub expose: Vec<String>,
    /// True if requests may carry cookies and passwords.
    pub credentials: bool,
    /// The time for which a browser may cache the response to a preflight.
    pub max_age: Option<Duration>,
}

/// The target of a route that only redirects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redirect {
    /// The scheme and host, or empty for those of the request.
    pub origin: String,
    /// The path and query. Empty keeps those of the request. A final `/*` stands for the part of
    /// the request's target that follows the route's prefix.
    pub path: String,
    pub permanent: bool,
}

/// HTTP basic authentication (RFC 7617) against a cluster secret in htpasswd format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BasicAuth {
    /// The name of the secret.
    pub secret: String,
    pub realm: String,
    /// The blob hash of the secret's version. Empty until the deployment is applied.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub content: String,
}

/// A server that is asked about each request before it is forwarded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardAuth {
    /// A service of the same deployment, or a domain that the cluster routes.
    pub host: String,
    /// The port of the service, or `None` if `host` is a domain.
    pub port: Option<u16>,
    /// The path and query.
    pub path: String,
    /// The lower-case names of the response headers that are copied to the request.
    pub headers: Vec<String>,
}

/// The number of requests that one client may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    pub requests: u32,
    pub period: Duration,
    /// The number of requests that an idle client may send at once.
    pub burst: u32,
}

/// A second service that receives a share of a route's requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Canary {
    pub service: ServiceName,
    pub port: u16,
    pub percent: u8,
}

/// Certificates for the single hosts of a domain pattern, ordered when a client first asks for one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnDemand {
    /// The service of the same deployment that approves each host.
    pub service: ServiceName,
    pub port: u16,
    /// The path and query at which it is asked.
    pub path: String,
    /// Maximum number of certificates.
    pub limit: u32,
}

impl RouteRules {
    /// Returns true if no rule is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns true if the rules keep some clients out.
    pub fn is_protected(&self) -> bool {
        !self.allow.is_empty()
            || !self.deny.is_empty()
            || self.basic_auth.is_some()
            || self.forward_auth.is_some()
    }

    /// Returns true if both sets of rules admit the same clients.
    pub fn admits_same_clients(&self, other: &Self) -> bool {
        (&self.allow, &self.deny) == (&other.allow, &other.deny)
            && (&self.basic_auth, &self.forward_auth) == (&other.basic_auth, &other.forward_auth)
            && self.auth_client_headers == other.auth_client_headers
    }

    /// Returns true if every client that passes `other` passes these rules too. A login is compared
    /// by its secret's name or its server, so a new password is the same login.
    pub(crate) fn admits_clients_of(&self, other: &Self) -> bool {
        let has_addresses = self.allow.is_empty()
            || !other.allow.is_empty() && covers_all(&self.allow, &other.allow);
        let has_users = self.basic_auth.as_ref().is_none_or(|own| {
            let mut theirs = other.basic_auth.iter();
            theirs.any(|auth| auth.secret == own.secret)
        });
        let has_sessions = self.forward_auth.as_ref().is_none_or(|own| {
            let mut theirs = other.forward_auth.iter();
            theirs.any(|auth| (&auth.host, &auth.path) == (&own.host, &own.path))
        });

        has_addresses && covers_all(&other.deny, &self.deny) && has_users && has_sessions
    }

    /// Returns true if the rules check a password or a session, which must not travel in clear
    /// text.
    pub fn has_login(&self) -> bool {
        self.basic_auth.is_some() || self.forward_auth.is_some()
    }

    /// Replaces the password and the login server by those of `other`.
    pub fn take_login_of(&mut self, other: &Self) {
        self.basic_auth.clone_from(&other.basic_auth);
        self.forward_auth.clone_from(&other.forward_auth);
        self.auth_client_headers
            .clone_from(&other.auth_client_headers);
    }

    /// Also rejects the clients that `old` rejects. A login or an `allow` that replaces the old one
    /// entirely applies alone, since no client could pass both.
    pub fn keep_protection_of(&mut self, old: &Self) {
        let common = [
            within(&self.allow, &old.allow),
            within(&old.allow, &self.allow),
        ]
        .concat();

        if self.allow.is_empty() {
            self.allow.clone_from(&old.allow);
        } else if !common.is_empty() {
            self.allow = without_covered(common);
        }
        self.deny = without_covered(self.deny.iter().chain(&old.deny).copied());

        if !self.has_login() {
            self.take_login_of(old);
            self.auth_owner.clone_from(&old.auth_owner);
        }
    }

    /// Returns true if these rules reject a request that `other` may admit.
    pub fn is_stricter_than(&self, other: &Self) -> bool {
        let has_own_rate = self.rate_limit.is_some() && self.rate_limit != other.rate_limit;
        let limit = |rules: &Self| rules.max_body.unwrap_or(u64::MAX);

        self.is_protected() && !self.admits_same_clients(other)
            || has_own_rate
            || limit(self) < limit(other)
    }

    /// Returns the domain of the login server, unless that is a service of the same deployment.
    pub fn auth_domain(&self) -> Option<&str> {
        let auth = self.forward_auth.as_ref()?;
        auth.port.is_none().then_some(&auth.host)
    }

    /// Returns the hashes of the blobs that the rules refer to.
    pub fn blobs(&self) -> impl Iterator<Item = &String> {
        let users = self.basic_auth.iter().map(|auth| &auth.content);
        users.chain(self.error_pages.values())
    }
}

/// Returns true if `prefix` matches on a segment boundary: `/api` covers `/api` and `/api/x`.
pub fn covers(prefix: &str, path: &str) -> bool {
    let prefix = prefix.trim_end_matches('/');

    path.strip_prefix(prefix)
        .is_some_and(|rest| prefix.is_empty() || rest.is_empty() || rest.starts_with('/'))
}
