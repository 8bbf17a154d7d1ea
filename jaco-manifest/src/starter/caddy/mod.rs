//! Turns the labels for caddy-docker-proxy into routes.

mod directive;

use std::collections::BTreeMap;
use std::rc::Rc;

use self::directive::{Directive, segment};
use super::keys::ProxySetting;
use super::logins::LoginSecrets;
use super::proxy::{Proxies, ProxyContainer, ProxyKind};
use super::route::{StarterRoute, Withheld};
use super::service::StarterService;
use crate::bounds::MAX_ROUTES;

/// Maximum number of settings of a site, since each is applied to each of its routes.
const MAX_SETTINGS: usize = 64;

/// The global options of a Caddyfile that restrict nothing.
const KNOWN_OPTIONS: [&str; 10] = [
    "acme_ca",
    "acme_dns",
    "admin",
    "auto_https",
    "debug",
    "email",
    "local_certs",
    "log",
    "metrics",
    "storage",
];
/// The settings of caddy-docker-proxy that restrict nothing, as their variables end.
const KNOWN_VARIABLES: [&str; 6] = [
    "EVENT_THROTTLE_INTERVAL",
    "NO_SCOPE",
    "POLLING_INTERVAL",
    "PROCESS_CADDYFILE",
    "PROXY_SERVICE_TASKS",
    "SCAN_STOPPED_CONTAINERS",
];

/// The settings that apply across services.
pub(super) struct Caddy<'a> {
    /// The reason why no route can be trusted.
    obstacle: Option<String>,
    /// The settings of each address. Caddy merges the sites of all containers.
    sites: BTreeMap<&'a str, Vec<Rc<ProxySetting>>>,
}

impl<'a> Caddy<'a> {
    pub(super) fn new(
        services: &[StarterService<'a>],
        proxies: &Proxies<'a>,
        logins: &mut LoginSecrets<'_>,
    ) -> Self {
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

        let proxy = proxies.find(ProxyKind::Caddy);
        let checked = proxy.and_then(|proxy| proxy.map_or(Ok(()), check));
        Self {
            obstacle: checked
                .err()
                .or_else(|| services.iter().find_map(unknown_option)),
            sites: merged,
        }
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
                let found = found
                    .map(|route| route.withhold(self.obstacle.clone().map(Withheld::Protected)));
                routes.extend(found.take(MAX_ROUTES - routes.len()));
            }
        }
        routes
    }
}

/// Checks that the proxy is public, and takes its sites only from labels.
fn check(proxy: ProxyContainer<'_>) -> Result<(), String> {
    proxy.check_public(80, 443)?;

    let variables = proxy.service.environment.keys().copied();
    let variables = variables.filter(|name| {
        let setting = name.strip_prefix("CADDY_DOCKER_");
        setting.is_some_and(|setting| !KNOWN_VARIABLES.contains(&setting))
    });
    let flags = (proxy.service.command())
        .filter(|word| word.starts_with('-') && !word.contains("-ingress-networks"));

    // Any other subcommand reads a Caddyfile instead of the labels.
    let first = proxy.service.command().next();
    let subcommand = first.filter(|word| *word != "docker-proxy" && !word.starts_with('-'));

    let unknown = variables.chain(flags).chain(subcommand).next();
    unknown.map_or(Ok(()), |setting| Err(proxy.unknown(setting)))
}

/// Returns the reason if a service's labels set a global option that may restrict every site.
fn unknown_option(service: &StarterService<'_>) -> Option<String> {
    service.labels.keys().find_map(|key| {
        let (site, rest) = key.split_once('.')?;
        let is_global = segment(site) == "caddy" && service.label(site).is_none_or(str::is_empty);
        let option = segment(rest.split('.').next()?);

        (is_global && !KNOWN_OPTIONS.contains(&option))
            .then(|| format!("the global option `{option:.100}` may restrict access"))
    })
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

/// Returns the route for a site's address, which may end in a path.
fn site_route<'a>(
    service: &StarterService<'a>,
    address: &str,
    port: Option<u16>,
) -> StarterRoute<'a> {
    let address = address.trim_start_matches("http://");
    let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    let host = host.trim_end_matches(":80").trim_end_matches(":443");
    let route = StarterRoute::to(service, host, port).below(path.trim_end_matches('*'));

    let reason = || Withheld::Protected("write a site whose address has a path by hand".to_owned());
    route.withhold((!path.is_empty()).then(reason))
}

/// Returns the route of a site that redirects. Caddy does so before it authenticates.
fn redirect<'a>(
    service: &StarterService<'a>,
    address: &str,
    site: &[Rc<ProxySetting>],
) -> StarterRoute<'a> {
    let route = site_route(service, address, None);
    let is_reached =
        |it: &&Rc<ProxySetting>| !it.is_key("basic_auth") && !it.is_key("forward_auth");
    let route = (site.iter().filter(is_reached)).fold(route, |route, it| route.with(it));
    let reason = || Withheld::Unsupported("a route cannot redirect only plain HTTP".to_owned());
    let is_plain = address.starts_with("http://");
    StarterRoute {
        is_isolated: is_plain,
        ..route.withhold(is_plain.then(reason))
    }
}

/// Returns the route for an address of a site and the arguments of its `reverse_proxy`.
fn route<'a>(service: &StarterService<'a>, address: &str, proxy: Option<&str>) -> StarterRoute<'a> {
    let Some(proxy) = proxy else {
        let reason = "the site has no reverse_proxy to {{upstreams}}".to_owned();
        return StarterRoute {
            is_isolated: true,
            ..site_route(service, address, None).withhold(Withheld::Unsupported(reason))
        };
    };

    let path = proxy
        .split([' ', '*'])
        .next()
        .filter(|word| word.starts_with('/'))
        .unwrap_or_default();
    let parsed = proxy
        .split_once("{{")
        .and_then(|(matcher, rest)| Some((matcher, upstreams(rest)?)));
    let Some((matcher, (uses_tls, port))) = parsed else {
        let reason = format!("`reverse_proxy {proxy:.100}` may lead to a login proxy");
        return site_route(service, address, None)
            .below(path)
            .withhold(Withheld::Protected(reason));
    };

    let mut route = site_route(service, address, port);
    if uses_tls {
        route = route.with(&ProxySetting::upstream_tls());
    }
    match matcher.trim() {
        "" => route,
        prefix if prefix.ends_with('*') => route.below(prefix.trim_end_matches('*')),
        other => route.below(path).withhold(Withheld::Unsupported(format!(
            "routes cannot match `{other:.100}`"
        ))),
    }
}

/// Parses the rest of `{{upstreams [scheme] [port]}}`. Returns true for HTTPS, and the port.
fn upstreams(text: &str) -> Option<(bool, Option<u16>)> {
    let mut words = text.trim().strip_suffix("}}")?.split_whitespace();
    words.next().filter(|word| *word == "upstreams")?;

    words.try_fold((false, None), |(uses_tls, port), word| match word {
        "https" => Some((true, port)),
        "http" | "h2c" => Some((uses_tls, port)),
        number => Some((
            uses_tls,
            Some(number.parse().ok().filter(|port| *port > 0)?),
        )),
    })
}
