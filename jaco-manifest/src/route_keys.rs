//! Decodes the keys of a route in `jaco.yaml` that become its [`RouteRules`].

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::blob_source::ContentSource;
use super::read::{
    Fields, View, boolean, bytes, duration, integer, list, non_empty, parse_duration, port, string,
};
use super::route_rules::{
    BasicAuth, Canary, Cors, ForwardAuth, OnDemand, RateLimit, Redirect, RouteRules,
};
use crate::values::cidr::{self, Block};
use crate::values::id::{ServiceName, is_domain};
use crate::values::path_spellings::has_dot_segments;
use crate::values::web_url::WebUrl;

/// Maximum number of entries in `allow` and in `deny`.
const MAX_BLOCKS: usize = 50_000;
/// Maximum number of headers, error pages or aliases under one key.
pub(super) const MAX_ENTRIES: usize = 50;
/// Maximum length of a URL or a header value, in bytes.
const MAX_TEXT: usize = 4_096;
/// Maximum number of requests in a rate or a burst.
const MAX_REQUESTS: u32 = 1_000_000;
/// The default and the maximum `limit` of `on_demand`.
const CERTIFICATE_LIMITS: (u32, u32) = (1_000, 10_000);
/// The allowed timeouts of a route, and periods of a rate limit.
const PERIODS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(24 * 3600);

/// Headers that frame a message or control a connection. Changing them would desynchronize it.
const RESERVED_HEADERS: [&str; 9] = [
    "connection",
    "content-length",
    "expect",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// The headers in which Authelia, oauth2-proxy and authentik identify the user.
const USER_HEADERS: [&str; 20] = [
    "remote-user",
    "remote-groups",
    "remote-name",
    "remote-email",
    "x-auth-request-user",
    "x-auth-request-groups",
    "x-auth-request-email",
    "x-auth-request-preferred-username",
    "x-authentik-username",
    "x-authentik-groups",
    "x-authentik-email",
    "x-authentik-name",
    "x-authentik-uid",
    "x-authentik-entitlements",
    "x-authentik-jwt",
    "x-authentik-meta-jwks",
    "x-authentik-meta-outpost",
    "x-authentik-meta-provider",
    "x-authentik-meta-app",
    "x-authentik-meta-version",
];

/// Takes the rules from the keys of a route. `port` is the route's own port.
pub(super) fn rules(
    fields: &mut Fields<'_>,
    port: u16,
    contents: &dyn ContentSource,
) -> RouteRules {
    // Keys that restrict access are taken raw: an empty value must not leave the route open.
    let (forward_auth, client_headers) = fields.take_raw("forward_auth", forward_auth).unzip();

    RouteRules {
        redirect: fields.take_raw("redirect", redirect),
        allow: fields.take_raw("allow", addresses).unwrap_or_default(),
        deny: fields.take_raw("deny", addresses).unwrap_or_default(),
        basic_auth: fields.take_raw("basic_auth", basic_auth),
        forward_auth,
        auth_client_headers: client_headers.unwrap_or_default(),
        request_headers: fields.take_or_default("request_headers", headers),
        response_headers: fields.take_or_default("response_headers", headers),
        security_headers: fields.take_or_default("security_headers", boolean),
        max_body: fields.take("max_body", bytes),
        idle_timeout: fields.take("idle_timeout", timeout),
        rate_limit: fields.take("rate_limit", rate_limit),
        uncompressed: fields.take("compress", boolean) == Some(false),
        sticky: fields.take_or_default("sticky", boolean),
        error_pages: fields.take_or_default("error_pages", |it| error_pages(it, contents)),
        canary: fields.take("canary", |it| canary(it, port)),
        on_demand: fields.take_raw("on_demand", on_demand),
        cors: fields.take("cors", cors),
        upstream_tls: fields.take_or_default("upstream_tls", boolean),
        prefix_redirects: fields.take_or_default("prefix_redirects", boolean),
        maintenance_allow: fields.take_or_default("maintenance_allow", addresses),
        auth_owner: None,
    }
}

pub(super) fn timeout(view: View<'_>) -> Option<Duration> {
    let timeout = duration(view)?;
    if PERIODS.contains(&timeout) {
        return Some(timeout);
    }
    let given = view.node.as_text().unwrap_or_default();
    let name = view.name();
    view.invalid(format!("{name} must be between 1s and 24h, got {given}"))
}

/// Decodes a value, or a mapping that has the value under `key` and the options that `options`
/// takes.
pub(super) fn short_or_long<T, O: Default>(
    view: View<'_>,
    key: &'static str,
    value: impl FnOnce(View<'_>) -> Option<T>,
    options: impl FnOnce(&mut Fields<'_>) -> O,
) -> Option<(T, O)> {
    if view.node.as_mapping().is_none() {
        return Some((value(view)?, O::default()));
    }
    let mut fields = view.fields()?;
    let value = fields.require(key, value);
    let options = options(&mut fields);
    fields.close_without_extensions();
    Some((value?, options))
}

/// The parts of an HTTP URL.
struct UrlParts<'a> {
    /// The scheme, host and port.
    origin: &'a str,
    host: &'a str,
    port: Option<u16>,
    /// The path and query, which may be empty.
    path: &'a str,
}

fn split_url(text: &str) -> Option<UrlParts<'_>> {
    let url = WebUrl::split(text)?;
    let (host, port) = match url.authority.split_once(':') {
        Some((host, port)) => (host, Some(port.parse().ok().filter(|port| *port > 0)?)),
        None => (url.authority, None),
    };
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_valid = !host.is_empty() && host.bytes().all(is_name) && is_url_text(text);
    is_valid.then_some(UrlParts {
        origin: &text[..text.len() - url.path.len()],
        host,
        port,
        path: url.path,
    })
}

fn is_url_text(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(&byte);
    text.len() <= MAX_TEXT && text.bytes().all(is_allowed)
}

fn redirect(view: View<'_>) -> Option<Redirect> {
    let options = |fields: &mut Fields<'_>| fields.take("permanent", boolean);
    let ((origin, path), permanent) = short_or_long(view, "to", redirect_target, options)?;
    Some(Redirect {
        origin,
        path,
        permanent: permanent.unwrap_or(true),
    })
}

/// Decodes a URL or an absolute path into its origin and path.
fn redirect_target(view: View<'_>) -> Option<(String, String)> {
    let text = string(view)?;
    if text.starts_with('/') && is_url_text(&text) {
        return Some((String::new(), text));
    }
    match split_url(&text) {
        Some(url) => Some((url.origin.to_ascii_lowercase(), url.path.to_owned())),
        None => view.expected("a URL such as https://example.com, or a path such as /docs/*"),
    }
}

fn addresses(view: View<'_>) -> Option<Vec<Block>> {
    let entry = |view: View<'_>| match string(view)?.as_str() {
        "private" => Some(cidr::private().collect()),
        text => Block::read(text)
            .map(|block| vec![block])
            .or_else(|| view.expected("an IP address, a block such as 10.0.0.0/8, or private")),
    };
    let entries: Vec<Vec<Block>> = match view.node.as_sequence() {
        None => vec![entry(view)?],
        Some([]) => return view.expected("a list of at least one address"),
        Some(_) => list(entry)(view.at_most(MAX_BLOCKS)?)?,
    };
    Some(cidr::without_covered(entries.into_iter().flatten()))
}

pub(super) fn basic_auth(view: View<'_>) -> Option<BasicAuth> {
    let options = |fields: &mut Fields<'_>| fields.take("realm", realm);
    let (secret, realm) = short_or_long(view, "secret", secret_name, options)?;
    Some(BasicAuth {
        secret,
        realm: realm.unwrap_or_else(|| "Restricted".to_owned()),
        content: String::new(),
    })
}

fn secret_name(view: View<'_>) -> Option<String> {
    let name = non_empty(view)?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.len() <= 63 && name.bytes().all(is_allowed) {
        return Some(name);
    }
    view.expected("the name of a cluster secret; store the users with `jaco secret set <name>`")
}

fn realm(view: View<'_>) -> Option<String> {
    let realm = header_value(view)?;
    if realm.contains(['"', '\\']) {
        return view.expected("text without quotes and backslashes");
    }
    Some(realm)
}

/// Decodes the server, and its `client_headers`.
fn forward_auth(view: View<'_>) -> Option<(ForwardAuth, Vec<String>)> {
    let name = |view: View<'_>| header_name(view, &string(view)?);
    let names = |view: View<'_>| -> Option<Vec<String>> { list(name)(view.at_most(MAX_ENTRIES)?) };
    let options = |fields: &mut Fields<'_>| {
        (
            fields.take("headers", names),
            fields.take_or_default("client_headers", names),
        )
    };
    let (auth, (headers, client_headers)) = short_or_long(view, "url", auth_url, options)?;

    let replaced = headers.as_deref().unwrap_or_default();
    if let Some(name) = client_headers.iter().find(|name| !replaced.contains(name)) {
        return view.invalid(format!(
            "client_headers has {name}, which headers does not list; add it there, or remove it"
        ));
    }

    let headers = headers.unwrap_or_else(|| USER_HEADERS.map(str::to_owned).to_vec());
    Some((ForwardAuth { headers, ..auth }, client_headers))
}

fn auth_url(view: View<'_>) -> Option<ForwardAuth> {
    let text = string(view)?;
    let url = split_url(&text).filter(|url| !url.path.contains('#'));
    if url.as_ref().is_some_and(|url| has_dot_segments(url.path)) {
        return view.expected("a URL without . or .. in its path");
    }

    let auth = url.and_then(|url| {
        let (host, port) = if is_domain(url.host) && url.port.is_none() {
            (url.host.to_ascii_lowercase(), None)
        } else {
            // Replicas are reached without TLS.
            text.strip_prefix("http://")?;
            (url.host.to_owned(), Some(url.port.unwrap_or(80)))
        };
        let path = if url.path.is_empty() { "/" } else { url.path };
        Some(ForwardAuth {
            host,
            port,
            path: path.to_owned(),
            headers: Vec::new(),
        })
    });
    auth.or_else(|| {
        view.expected("http://<service>:<port>/<path>, or a URL that the cluster routes")
    })
}

fn on_demand(view: View<'_>) -> Option<OnDemand> {
    let (default, most) = CERTIFICATE_LIMITS;
    let ask = |view: View<'_>| {
        let text = string(view)?;
        let url = split_url(&text).filter(|url| !url.path.contains('#'));
        let url = url.filter(|url| text.starts_with("http://") && !is_domain(url.host));
        let Some(url) = url else {
            return view.expected("http://<service>:<port>/<path>");
        };
        Some(OnDemand {
            service: ServiceName::new(url.host),
            port: url.port.unwrap_or(80),
            path: if url.path.is_empty() { "/" } else { url.path }.to_owned(),
            limit: default,
        })
    };
    let options = |fields: &mut Fields<'_>| {
        let limit = fields.take("limit", integer(1, most.into()));
        limit.and_then(|it| u32::try_from(it).ok())
    };
    let (on_demand, limit) = short_or_long(view, "ask", ask, options)?;
    Some(OnDemand {
        limit: limit.unwrap_or(default),
        ..on_demand
    })
}

fn cors(view: View<'_>) -> Option<Cors> {
    let method = |view: View<'_>| {
        let method = non_empty(view)?.to_ascii_uppercase();
        if method.len() <= 32 && method.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            return Some(method);
        }
        view.expected("a method such as PUT")
    };
    let names = |view: View<'_>| {
        let name = |view: View<'_>| {
            let name = string(view)?;
            // These are only listed, so the ingress's own headers are allowed.
            let lower = name.to_ascii_lowercase();
            let is_reserved = RESERVED_HEADERS.contains(&lower.as_str());
            is_reserved
                .then_some(lower)
                .or_else(|| header_name(view, &name))
        };
        list(name)(view.at_most(MAX_ENTRIES)?)
    };
    let options = |fields: &mut Fields<'_>| Cors {
        origins: Vec::new(),
        methods: fields.take_or_default("methods", |view| list(method)(view.at_most(MAX_ENTRIES)?)),
        headers: fields.take_or_default("headers", names),
        expose: fields.take_or_default("expose", names),
        credentials: fields.take_or_default("credentials", boolean),
        max_age: fields.take("max_age", timeout),
    };

    let (origins, options) = short_or_long(view, "origins", origins, options)?;
    if options.credentials && origins.iter().any(|origin| origin == "*") {
        let message = "with credentials, the origin * would let every site act as the user; list \
                       the origins";
        return view.invalid(message.to_owned());
    }
    let mut names = options.headers.iter().chain(&options.expose);
    if options.credentials && names.any(|name| name == "*") {
        let message = "with credentials, browsers do not treat * as a wildcard; list the headers";
        return view.invalid(message.to_owned());
    }
    Some(Cors { origins, ..options })
}

fn origins(view: View<'_>) -> Option<Vec<String>> {
    let origin = |view: View<'_>| {
        let text = string(view)?.to_ascii_lowercase();
        let origin = text.strip_suffix('/').unwrap_or(&text);
        // Mobile applications have origins such as `capacitor://localhost`.
        let authority = origin.split_once("://").map(|(_, authority)| authority);
        let is_host = |host: &str| !host.is_empty() && !host.contains(['/', '*', ',']);
        for (scheme, port) in [("https://", ":443"), ("http://", ":80")] {
            if origin.starts_with(scheme) && origin.ends_with(port) {
                return view.expected(&format!("the origin without {port}, as browsers send it"));
            }
        }
        if origin == "*" || is_url_text(origin) && authority.is_some_and(is_host) {
            return Some(origin.to_owned());
        }
        view.expected(r#"an origin such as https://app.example.com, without a path, or "*""#)
    };

    match view.node.as_sequence() {
        None => Some(vec![origin(view)?]),
        Some([]) => view.expected("a list of at least one origin"),
        Some(_) => list(origin)(view.at_most(MAX_ENTRIES)?),
    }
}

fn headers(view: View<'_>) -> Option<BTreeMap<String, String>> {
    let mut headers = BTreeMap::new();
    view.at_most(MAX_ENTRIES)?.each_entry(|name, _, view| {
        let name = header_name(view, name);
        let value = if view.node.is_null() {
            Some(String::new())
        } else {
            header_value(view)
        };
        headers.extend(name.zip(value));
    })?;
    Some(headers)
}

fn header_name(view: View<'_>, name: &str) -> Option<String> {
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    if name.is_empty() || name.len() > 128 || !name.bytes().all(is_token) {
        return view.invalid(format!("\"{name:.128}\" is not a valid header name"));
    }
    let lower = name.to_ascii_lowercase();
    if RESERVED_HEADERS.contains(&lower.as_str()) {
        return view.invalid(format!(
            "header {name} is managed by the ingress; remove it"
        ));
    }
    Some(lower)
}

fn header_value(view: View<'_>) -> Option<String> {
    let value = string(view)?;
    let is_printable = value.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    if is_printable && value.len() <= MAX_TEXT {
        return Some(value.trim().to_owned());
    }
    view.expected(&format!(
        "one line of at most {MAX_TEXT} printable ASCII characters"
    ))
}

fn rate_limit(view: View<'_>) -> Option<RateLimit> {
    let options = |fields: &mut Fields<'_>| fields.take("burst", integer(1, MAX_REQUESTS.into()));
    let ((requests, period), burst) = short_or_long(view, "rate", rate, options)?;
    Some(RateLimit {
        requests,
        period,
        burst: burst.and_then(|it| it.try_into().ok()).unwrap_or(requests),
    })
}

/// Decodes `100/s` or `30/10m` into a number of requests and a period.
fn rate(view: View<'_>) -> Option<(u32, Duration)> {
    let text = string(view)?;
    let rate = text.split_once('/').and_then(|(requests, period)| {
        let requests = requests.trim().parse().ok()?;
        let period = match period.trim() {
            unit @ ("s" | "m" | "h") => parse_duration(&format!("1{unit}"))?,
            period => parse_duration(period)?,
        };
        let is_valid = (1..=MAX_REQUESTS).contains(&requests) && PERIODS.contains(&period);
        is_valid.then_some((requests, period))
    });
    rate.or_else(|| {
        view.expected(&format!(
            "a rate such as 100/s or 30/10m: 1 to {MAX_REQUESTS} requests in 1s to 24h"
        ))
    })
}

fn error_pages(view: View<'_>, contents: &dyn ContentSource) -> Option<BTreeMap<String, String>> {
    let page = |status: &str, view: View<'_>| {
        let is_status = matches!(
            status.as_bytes(),
            [b'4' | b'5', b'0'..=b'9', b'0'..=b'9'] | [b'4' | b'5', b'x', b'x']
        );
        if !is_status {
            return view.invalid(format!(
                "error page for \"{status:.32}\": use a status from 400 to 599, 4xx or 5xx"
            ));
        }
        match contents.file(&non_empty(view)?) {
            Ok(hash) => Some((status.to_owned(), hash)),
            Err(error) => view.invalid(format!("{}: {error}", view.name())),
        }
    };
    let mut pages = BTreeMap::new();
    view.at_most(MAX_ENTRIES)?
        .each_entry(|status, _, view| pages.extend(page(status, view)))?;
    Some(pages)
}

fn canary(view: View<'_>, route_port: u16) -> Option<Canary> {
    let mut fields = view.fields()?;
    let service = fields.require("service", non_empty);
    let percent = fields.require("percent", integer(0, 100));
    let port = fields.take("port", port).unwrap_or(route_port);
    fields.close_without_extensions();
    Some(Canary {
        service: ServiceName::new(service?),
        port,
        percent: percent?.try_into().ok()?,
    })
}
