//! Route policies for tests of the ingress, written as in `jaco.yaml`.

use std::net::SocketAddrV4;
use std::sync::Arc;

use jaco_core::id::ReplicaId;
use jaco_core::ingress::route_rules::RoutePolicy;
use jaco_core::ingress::{Route, Upstream};
use jaco_core::manifest::spec::Content;
use jaco_core::manifest::{Bundle, parse};

/// The header lines that pass the basic authentication of [`with_all_rules`], and that ask for its
/// error page and for compression.
pub const BROWSER_HEADERS: &str =
    "Authorization: Basic YWRhOnNlY3JldA==\r\nAccept: text/html\r\nAccept-Encoding: gzip\r\n";

/// The page that [`with_all_rules`] serves for every error.
pub const ERROR_PAGE: &str = "<p>Sorry\n";

/// Returns the policy of a route with these keys, in YAML flow style. The services `web`, `next`
/// and `auth` exist.
///
/// # Panics
///
/// Panics if the keys are invalid.
pub fn policy(keys: &str) -> RoutePolicy {
    let target = if keys.contains("redirect:") {
        ""
    } else {
        "service: web, port: 80,"
    };
    let bundle = Bundle {
        jaco: format!("deployment: shop\nroutes: [{{domain: a.test, {target} {keys}}}]"),
        compose: "services: {web: {image: w}, next: {image: w}, auth: {image: w}}".to_owned(),
        ..Bundle::default()
    };
    let mut spec = parse(&bundle).expect("the keys are valid");
    RoutePolicy::new("a.test", spec.routes.remove(0).rules)
}

/// Switches on every rule that lets a local client without credentials through.
#[must_use]
pub fn with_open_rules(route: Route) -> Route {
    let mut policy = policy(
        "allow: [private], deny: [192.0.2.0/24], rate_limit: 1000000/s, max_body: 1g, \
         idle_timeout: 1h, request_headers: {X-Rule: set, X-Unwanted: ''}, \
         response_headers: {X-Rule: set}, security_headers: true, sticky: true, \
         canary: {service: next, percent: 50}",
    );
    policy.canary = Arc::clone(&route.upstreams);
    policy.guarded_prefix = Some(route.path.clone());
    Route {
        policy: Some(Arc::new(policy)),
        ..route
    }
}

/// Switches on the rules of [`with_open_rules`], error pages, basic authentication, and forward
/// authentication by the server at `authenticator`. Requests need [`BROWSER_HEADERS`].
#[must_use]
pub fn with_all_rules(route: Route, authenticator: SocketAddrV4) -> Route {
    let mut route = with_open_rules(route);
    let protected = policy("basic_auth: users, forward_auth: 'http://auth:9091/verify'");
    let all = Arc::make_mut(route.policy.get_or_insert_default());
    all.rules.basic_auth = protected.rules.basic_auth;
    all.rules.forward_auth = protected.rules.forward_auth;
    all.auth_path = protected.auth_path;
    all.authenticators = Arc::new(vec![Upstream {
        replica: ReplicaId::from("shop-auth-0"),
        address: authenticator,
        local: true,
    }]);
    let pages = ["4xx", "5xx"].map(|class| (class.to_owned(), "page".to_owned()));
    all.rules.error_pages.extend(pages);
    // The hash of the secret is empty until a deployment is applied.
    for (hash, text) in [("", "ada:secret\n"), ("page", ERROR_PAGE)] {
        let blob = Arc::new(Content::of(text.as_bytes().to_vec()));
        all.blobs.insert(hash.to_owned(), blob);
    }
    route
}
