//! Route policies for tests of the ingress, written as in `jaco.yaml`.

use std::sync::Arc;

use jaco_core::manifest::{Bundle, parse};
use jaco_core::node::ingress::Route;
use jaco_core::node::ingress::policy::RoutePolicy;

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
