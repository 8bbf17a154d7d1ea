//! Turns the labels for caddy-docker-proxy into routes.

mod directive;

use std::collections::BTreeMap;
use std::rc::Rc;

use self::directive::{Directive, segment};
use super::keys::ProxySetting;
use super::logins::LoginSecrets;
use super::route::{StarterRoute, Withheld};
use super::service::{StarterService, last_number};
use crate::manifest::bounds::MAX_ROUTES;

/// Maximum number of settings of a site, since each is applied to each of its routes.
const MAX_SETTINGS: usize = 64;

/// The settings that apply across services.
pub(super) struct Caddy<'a> {
    /// The settings of each address. Caddy merges the sites of all containers.
    sites: BTreeMap<&'a str, Vec<Rc<ProxySetting>>>,
}

impl<'a> Caddy<'a> {
    pub(super) fn new(services: &[StarterService<'a>], logins: &mut LoginSecrets<'_>) -> Self {
        let mut merged: BTreeMap<_, Vec<Rc<ProxySetting>>> = BTreeMap::new();
        for service in services {
            for (addresses, directives) in sites(service) {
                let directives = directives.iter().filter(|it| !it.is_proxy());
                let settings = directives.flat_map(|it| it.settings(service, services, logins));
                let settings = bounded(settings.map(Rc::new));
                for address in addresses {
                    let known = merged.entry(address).or_default();
                    *known = bounded(known.drain(..).chain(settings.iter().cloned()));
                }
            }
        }
        // Caddy has a fixed order of directives, whatever that of the labels.
        for settings in merged.values_mut() {
            settings.sort_by_key(|it| (!it.is_key("redirect"), !it.is_key("forward_auth")));
        }
        Self { sites: merged }
    }

    pub(super) fn routes(&self, service: &StarterService<'a>) -> Vec<StarterRoute<'a>> {
        let mut routes = Vec::new();
        for (addresses, directives) in sites(service) {
            let proxies = directives.iter().filter(|it| it.is_proxy());
            let proxies = proxies.map(|it| {
                (
                    Some(it.arguments),
                    bounded(it.proxy_settings().map(Rc::new)),
                )
            });
            let mut proxies: Vec<_> = proxies.collect();
            if proxies.is_empty() {
                proxies.push((None, Vec::new()));
            }
            for address in addresses {
                let site = self.sites.get(address).map_or(&[][..], Vec::as_slice);
                let found = proxies.iter().map(|(proxy, own)| match site.first() {
                    Some(first) if first.is_key("redirect") => redirect(service, address, site),
                    _ => (site.iter().chain(own))
                        .fold(route(service, address, *proxy), |route, it| route.with(it)),
                });
                routes.extend(found.take(MAX_ROUTES - routes.len()));
            }
        }
        routes
    }
}

/// Returns the addresses and the directives of each site of a service.
fn sites<'a>(
    service: &StarterService<'a>,
) -> impl Iterator<Item = (Vec<&'a str>, Vec<Directive<'a>>)> {
    // A container with several sites has the labels `caddy_1`, `caddy_2` and so on.
    let labels = service.labels.iter();
    let labels = labels.filter(|(key, _)| segment(key) == "caddy");
    labels.map(|(site, label)| {
        let addresses = label.text.split([' ', ',']);
        // A name in parentheses defines a snippet.
        let addresses = addresses.filter(|it| !it.is_empty() && !it.starts_with('('));
        let addresses =
            addresses.map(|it| it.trim_start_matches("https://").trim_end_matches(":443"));
        (addresses.collect(), Directive::all(service, site))
    })
}

fn bounded(settings: impl Iterator<Item = Rc<ProxySetting>>) -> Vec<Rc<ProxySetting>> {
    let mut settings: Vec<_> = settings.take(MAX_SETTINGS + 1).collect();
    if let Some(excess) = settings.get_mut(MAX_SETTINGS) {
        *excess = Rc::new(ProxySetting::Unconvertible(format!(
            "it has more than {MAX_SETTINGS} settings"
        )));
    }
    settings
}

fn host(address: &str) -> &str {
    let host = address.trim_start_matches("http://");
    host.trim_end_matches(":80")
}

/// Returns the route of a site that redirects. Caddy does so before it authenticates.
fn redirect<'a>(
    service: &StarterService<'a>,
    address: &str,
    site: &[Rc<ProxySetting>],
) -> StarterRoute<'a> {
    let route = StarterRoute::new(service.name, host(address), service.default_port);
    let is_reached =
        |it: &&Rc<ProxySetting>| !it.is_key("basic_auth") && !it.is_key("forward_auth");
    let route = (site.iter().filter(is_reached)).fold(route, |route, it| route.with(it));
    let reason = || Withheld::Unsupported("a route cannot redirect only plain HTTP".to_owned());
    route.withhold(address.starts_with("http://").then(reason))
}

/// Returns the route for an address of a site and the arguments of its `reverse_proxy`.
fn route<'a>(service: &StarterService<'a>, address: &str, proxy: Option<&str>) -> StarterRoute<'a> {
    let host = host(address);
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
