//! A route's rules as one node applies them, and the decisions that they lead to.
//!
//! Invariants (`tests/node/ingress/route_rules_props.rs`): `deny` overrides `allow`; a client with
//! a valid cookie keeps its replica; the canary gets its share of the other requests.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::previews::PreviewLogin;
use super::upstreams::Upstream;
use super::versions::RouteVersions;
use crate::cidr;
use crate::cluster::deployment::Maintenance;
use crate::id::{ReplicaId, ServiceName};
use crate::manifest::route_rules::{Cors, ForwardAuth, RouteRules};
use crate::manifest::spec::Content;

/// The name of the cookie that keeps a client on its replica.
pub const STICKY_COOKIE: &str = "jaco_replica";

/// The headers of `security_headers`. The first one is only valid over TLS (RFC 6797, 7.2).
const SECURITY_HEADERS: [(&str, &str); 4] = [
    ("strict-transport-security", "max-age=31536000"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "SAMEORIGIN"),
    ("referrer-policy", "strict-origin-when-cross-origin"),
];

/// Headers that some authentication servers prefer to `X-Forwarded-*`. A client could name a public
/// URL in them.
const ORIGINAL_REQUEST_HEADERS: [&str; 3] =
    ["x-original-url", "x-original-uri", "x-original-method"];

/// The prefixes of the headers in which Authelia, oauth2-proxy and authentik identify the user.
const USER_HEADER_PREFIXES: [&str; 3] = ["remote-", "x-auth-request-", "x-authentik-"];

/// The headers with a client's own credentials, which an authentication server needs.
const CREDENTIAL_HEADERS: [&str; 3] = ["authorization", "cookie", "proxy-authorization"];

/// The response headers that allow caching.
const CACHING_HEADERS: [&str; 4] = [
    "cache-control",
    "cdn-cache-control",
    "expires",
    "surrogate-control",
];

/// Maximum number of requests to one deployment that a node holds. Further ones do not wait.
pub const MAX_HELD_REQUESTS: usize = 4_096;

/// A check that a request passes before it is forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestCheck {
    AddressLists,
    RateLimit,
    PathSpelling,
    RedirectToTls,
    Password,
    Maintenance,
    BodySize,
    Redirect,
}

impl RequestCheck {
    /// All checks in order. A rejected address uses up no rate limit, the rate limit slows down the
    /// guessing of passwords, a password is never requested in clear text, and only admitted
    /// clients see the maintenance message or the target of a redirect.
    pub const ORDER: [Self; 8] = [
        Self::AddressLists,
        Self::RateLimit,
        Self::PathSpelling,
        Self::RedirectToTls,
        Self::Password,
        Self::Maintenance,
        Self::BodySize,
        Self::Redirect,
    ];

    /// Returns true if a request must pass this check before it may be held.
    pub fn precedes_hold(self) -> bool {
        !matches!(self, Self::Maintenance | Self::BodySize | Self::Redirect)
    }

    /// Returns true if this check runs after a hold, during which the rules may have changed. A
    /// request counts against the rate limit only once.
    pub fn follows_hold(self) -> bool {
        self != Self::RateLimit
    }
}

/// Maximum time for which a request waits for the replacement of a replica that stopped first.
pub(crate) const ROLLOUT_HOLD: Duration = Duration::from_secs(60);

/// Everything that sets a route apart from a plain one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutePolicy {
    pub rules: RouteRules,
    /// Identifies the route's rate limit on all nodes.
    pub id: u64,
    pub maintenance: Option<Maintenance>,
    /// True while the route has no replica, and a new one is on its way.
    pub awaits_replica: bool,
    /// True while a CA validates the domain for its first certificate. A proxy may redirect the CA
    /// to HTTPS, so the ingress accepts TLS with a self-signed certificate.
    pub is_being_validated: bool,
    /// The versions behind the route, while its deployment is being updated.
    pub versions: Option<Arc<RouteVersions>>,
    /// The replicas of the canary service.
    pub canary: Arc<Vec<Upstream>>,
    /// The replicas that answer forward authentication.
    pub authenticators: Arc<Vec<Upstream>>,
    /// The path and query at which `authenticators` are asked.
    pub auth_path: String,
    /// True if `authenticators` expect TLS.
    pub auth_tls: bool,
    /// The authentication of any route to the same service, whose user headers that service trusts
    /// on this route too.
    pub service_auth: Option<ForwardAuth>,
    /// The end of the sticky cookie's name, if the domain has several sticky services.
    cookie_suffix: String,
    /// The route's normalized path, if the routes of its domain admit different clients. See
    /// [`RouteTable::is_ambiguous`](super::RouteTable::is_ambiguous).
    pub guarded_prefix: Option<String>,
    /// The blobs of the rules that this node has loaded, by hash.
    pub blobs: BTreeMap<String, Arc<Content>>,
    /// Set if `basic_auth` is the login of a preview.
    pub preview_login: Option<Arc<PreviewLogin>>,
}

/// The replicas to try for one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpstreamChoice<'a> {
    pub upstreams: &'a [Upstream],
    /// The index of the replica that the client's cookie names, which is tried first.
    pub pinned: Option<usize>,
}

impl RoutePolicy {
    /// Creates the policy of the route `name` (its domain and path), without replicas or blobs.
    pub fn new(name: &str, mut rules: RouteRules) -> Self {
        // `admits` searches these lists, which may have all ranges of a country.
        rules.allow = cidr::without_covered(rules.allow);
        rules.deny = cidr::without_covered(rules.deny);

        let auth_path = rules.forward_auth.as_ref().map(|auth| auth.path.clone());
        Self {
            id: stable_hash(name),
            auth_path: auth_path.unwrap_or_default(),
            rules,
            ..Self::default()
        }
    }

    /// Returns the maximum time for which a request waits before it is handled, if it must wait.
    pub fn hold(&self) -> Option<Duration> {
        self.hold_for(None)
    }

    /// Returns the maintenance that applies to a client.
    pub fn maintenance_for(&self, client: Option<IpAddr>) -> Option<&Maintenance> {
        let mut exempt = self.rules.maintenance_allow.iter();
        let is_exempt = client.is_some_and(|client| exempt.any(|block| block.contains(client)));
        self.maintenance.as_ref().filter(|_| !is_exempt)
    }

    /// Returns [`Self::hold`] for one client, who may be exempt from maintenance.
    pub fn hold_for(&self, client: Option<IpAddr>) -> Option<Duration> {
        match self.maintenance_for(client) {
            Some(maintenance) => maintenance.hold,
            None => self.awaits_replica.then_some(ROLLOUT_HOLD),
        }
    }

    /// Returns true if the address lists admit a client. If a list is set, an unknown address is
    /// rejected.
    pub fn admits(&self, client: Option<IpAddr>) -> bool {
        let RouteRules { allow, deny, .. } = &self.rules;
        let Some(client) = client else {
            return allow.is_empty() && deny.is_empty();
        };

        let client = client.into();
        (allow.is_empty() || cidr::has_cover(allow, &client)) && !cidr::has_cover(deny, &client)
    }

    /// Chooses between the route's own replicas and the canary's. `cookies` are the lines of the
    /// request's `Cookie` header.
    pub fn choose<'a, 'b>(
        &'a self,
        own: &'a [Upstream],
        cookies: impl Iterator<Item = &'b str>,
        random: u64,
    ) -> UpstreamChoice<'a> {
        let percent = self.rules.canary.as_ref().map_or(0, |it| it.percent);
        // A side with a share of zero gets nothing, not even clients that it served before.
        let canary: &[Upstream] = if percent > 0 { &self.canary } else { &[] };
        let own = if percent < 100 || canary.is_empty() {
            own
        } else {
            &[]
        };
        let pinned = |token: u64| {
            [own, canary].into_iter().find_map(|upstreams| {
                let is_named = |it: &Upstream| stable_hash(it.replica.as_str()) == token;
                let pinned = Some(upstreams.iter().position(is_named)?);
                Some(UpstreamChoice { upstreams, pinned })
            })
        };
        if self.rules.sticky
            && let Some(choice) = sticky_tokens(cookies).find_map(pinned)
        {
            return choice;
        }
        let is_canary = !canary.is_empty() && (own.is_empty() || random % 100 < percent.into());
        UpstreamChoice {
            upstreams: if is_canary { canary } else { own },
            pinned: None,
        }
    }

    pub(super) fn set_preview_login(&mut self, login: Arc<PreviewLogin>) {
        // The stored rule removes every `Authorization`, which nodes of older versions rely on.
        self.rules
            .request_headers
            .retain(|name, value| name != "authorization" || !value.is_empty());
        self.preview_login = Some(login);
    }

    /// Returns the CORS rules for a request, or `None` if they are left to the service.
    ///
    /// The pages of a preview must send the cookie of its login. Its services do not expect that,
    /// and cannot be asked, since a preflight has no credentials.
    pub fn cors_for(&self, origin: &str, is_tls: bool) -> Option<Cow<'_, Cors>> {
        let login = self.preview_login.as_ref();
        if !login.is_some_and(|login| login.is_own_origin(origin, is_tls)) {
            return self.rules.cors.as_ref().map(Cow::Borrowed);
        }

        Some(Cow::Owned(Cors {
            origins: vec![origin.to_owned()],
            credentials: true,
            ..self.rules.cors.clone().unwrap_or_default()
        }))
    }

    pub(super) fn name_cookie_after(&mut self, service: &ServiceName) {
        self.cookie_suffix = format!("_{:08x}", stable_hash(service.as_str()) >> 32);
    }

    /// Returns the `Set-Cookie` value that keeps a client on a replica, on all routes of the domain
    /// to its service.
    pub fn sticky_cookie(&self, replica: &ReplicaId, is_tls: bool) -> String {
        let mut cookie = sticky_cookie(replica, "/", is_tls);
        cookie.insert_str(STICKY_COOKIE.len(), &self.cookie_suffix);
        cookie
    }

    /// Returns the entries of `response_headers` that apply. None makes a failure cacheable.
    pub fn response_headers(&self, is_failure: bool) -> impl Iterator<Item = (&String, &String)> {
        (self.rules.response_headers.iter()).filter(move |(name, value)| {
            !is_failure || !CACHING_HEADERS.contains(&name.as_str()) || value.contains("no-store")
        })
    }

    /// Returns the security headers to add to a response that lacks them.
    pub fn security_headers(&self, is_tls: bool) -> &'static [(&'static str, &'static str)] {
        match (self.rules.security_headers, is_tls) {
            (false, _) => &[],
            (true, false) => &SECURITY_HEADERS[1..],
            (true, true) => &SECURITY_HEADERS,
        }
    }

    /// Returns the page for a status: its own, or else that of its class.
    pub fn error_page(&self, status: u16) -> Option<&Arc<Content>> {
        let pages = &self.rules.error_pages;
        if status < 400 || pages.is_empty() {
            return None;
        }
        let class = || pages.get(&format!("{}xx", status / 100));
        self.blobs
            .get(pages.get(&status.to_string()).or_else(class)?)
    }
}

/// Returns true if only the authentication server may set the header `name`, which is in lower
/// case.
pub fn is_identity_header(auth: &ForwardAuth, name: &str) -> bool {
    auth.headers.iter().any(|it| is_same_header(it, name))
        || USER_HEADER_PREFIXES
            .iter()
            .any(|prefix| has_header_prefix(name, prefix))
}

/// Returns true if a client could pose as a user with the header `name`. Its own credentials prove
/// nothing until they are checked.
pub fn is_forged_identity(auth: &ForwardAuth, name: &str) -> bool {
    is_identity_header(auth, name) && !CREDENTIAL_HEADERS.contains(&name)
}

/// Returns true if the authentication server must not see a client's header `name`.
pub fn is_hidden_from_auth(auth: &ForwardAuth, name: &str) -> bool {
    let mut original = ORIGINAL_REQUEST_HEADERS.iter();
    original.any(|known| is_same_header(known, name)) || is_forged_identity(auth, name)
}

/// Returns true if the server sees a client's header `name` only because of `client_headers`.
pub fn is_shown_to_auth(rules: &RouteRules, name: &str) -> bool {
    rules.auth_client_headers.iter().any(|shown| shown == name)
        && !CREDENTIAL_HEADERS.contains(&name)
        && !ORIGINAL_REQUEST_HEADERS
            .iter()
            .any(|known| is_same_header(known, name))
}

/// Compares lower-case header names as applications do that turn them into variables. PHP reads
/// `_` and `.` as `-`, and CGI servers do so with all punctuation.
pub fn is_same_header(ours: &str, theirs: &str) -> bool {
    let dashed = |byte: u8| {
        if byte.is_ascii_alphanumeric() {
            byte
        } else {
            b'-'
        }
    };
    ours.bytes().map(dashed).eq(theirs.bytes().map(dashed))
}

fn has_header_prefix(name: &str, prefix: &str) -> bool {
    let start = name.get(..prefix.len());
    start.is_some_and(|start| is_same_header(prefix, start))
}

/// Returns true for any spelling of a header in which a proxy describes its client.
#[inline]
pub fn describes_client(name: &str) -> bool {
    // The first letter rules out nearly every name.
    name.starts_with(['x', 'f'])
        && (name == "forwarded"
            || has_header_prefix(name, "x-forwarded-")
            || is_same_header("x-real-ip", name)
            || is_same_header("x-request-id", name))
}

/// Returns the `Set-Cookie` value that keeps a client on a replica of the route at `path`.
pub fn sticky_cookie(replica: &ReplicaId, path: &str, is_tls: bool) -> String {
    let token = stable_hash(replica.as_str());
    let path = path.split(';').next().filter(|path| !path.is_empty());
    let (path, secure) = (path.unwrap_or("/"), if is_tls { "; Secure" } else { "" });
    format!("{STICKY_COOKIE}={token:016x}; Path={path}; HttpOnly; SameSite=Lax{secure}")
}

/// Returns the values of the sticky cookies. Each service of a domain sets its own.
fn sticky_tokens<'a>(lines: impl Iterator<Item = &'a str>) -> impl Iterator<Item = u64> {
    let cookies = lines.flat_map(|line| line.split(';'));
    let values =
        cookies.filter_map(|cookie| cookie.trim().strip_prefix(STICKY_COOKIE)?.split_once('='));
    let tokens = values.filter_map(|(_, value)| u64::from_str_radix(value, 16).ok());
    tokens.take(32)
}

/// Returns the 64-bit FNV-1a hash, which is the same on every node and in every version.
fn stable_hash(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
