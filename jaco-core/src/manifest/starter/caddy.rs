//! Turns the labels for caddy-docker-proxy into routes.

use super::route::{StarterRoute, Withheld};
use super::service::{StarterService, last_number};
use crate::manifest::bounds::MAX_ROUTES;

/// Directives that neither reject nor divert requests.
const HARMLESS: [&str; 5] = ["encode", "header", "log", "reverse_proxy", "tls"];

pub(super) fn routes<'a>(service: &StarterService<'a>) -> Vec<StarterRoute<'a>> {
    let sites = service
        .labels
        .iter()
        .filter(|(key, _)| is_caddy_site_label(key));
    let routes = sites.flat_map(|(site, addresses)| site_routes(service, site, addresses));
    routes.take(MAX_ROUTES).collect()
}

fn site_routes<'a>(
    service: &StarterService<'a>,
    site: &str,
    addresses: &str,
) -> Vec<StarterRoute<'a>> {
    let (mut proxies, mut protection) = (Vec::new(), None);
    for (key, text) in service.labels_below(&format!("{site}.")) {
        let name = directive(key);
        if !HARMLESS.contains(&name) || key.contains("client_auth") || key.ends_with(".rewrite") {
            protection = Some(Withheld::Protected(format!(
                "directive `{key:.100}` may restrict access, and JACO's ingress has no equivalent"
            )));
        } else if name == "reverse_proxy" && !key.contains('.') {
            proxies.push(Some(text));
        }
    }
    if proxies.is_empty() {
        proxies.push(None);
    }
    addresses
        .split([' ', ','])
        // A name in parentheses defines a snippet.
        .filter(|address| !address.is_empty() && !address.starts_with('('))
        .flat_map(|address| proxies.iter().map(|proxy| route(service, address, *proxy)))
        .map(|route| route.withhold(protection.clone()))
        .take(MAX_ROUTES)
        .collect()
}

/// Returns the route for an address of a site and the arguments of its `reverse_proxy`.
fn route<'a>(service: &StarterService<'a>, address: &str, proxy: Option<&str>) -> StarterRoute<'a> {
    let host = address
        .trim_start_matches("https://")
        .trim_start_matches("http://");
    let host = host.trim_end_matches(":443").trim_end_matches(":80");
    let Some((matcher, upstreams)) = proxy.and_then(|proxy| proxy.split_once("{{")) else {
        let reason =
            Withheld::Unsupported("the site has no reverse_proxy to {{upstreams}}".to_owned());
        return StarterRoute::new(service.name, host, service.default_port).withhold(reason);
    };
    let port = last_number(upstreams).unwrap_or(service.default_port);
    let route = StarterRoute::new(service.name, host, port);
    match matcher.trim() {
        "" => route,
        prefix if prefix.ends_with('*') => route.below(prefix.trim_end_matches('*')),
        other => route.withhold(Withheld::Unsupported(format!(
            "routes cannot match `{other:.100}`"
        ))),
    }
}

/// Returns the directive of a key such as `1_reverse_proxy_0.transport`.
fn directive(key: &str) -> &str {
    let first = key.split('.').next().unwrap_or(key);
    first.trim_matches(|c: char| c == '_' || c.is_ascii_digit())
}

/// Returns true for the label `caddy`, or for `caddy_1` and so on if a container has several sites.
fn is_caddy_site_label(label: &str) -> bool {
    !label.contains('.') && directive(label) == "caddy"
}
