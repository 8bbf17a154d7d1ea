//! Generates a starter `jaco.yaml` for a compose file. It has a route wherever the file publishes
//! port 80 or 443 or configures a domain for a reverse proxy.
//!
//! A route never exposes more than the compose file does. So it is active only if every label,
//! flag, port and mount that can bear on it is on a list of known ones. Otherwise it is commented
//! out with the reason.

mod caddy;
mod domain;
mod guards;
mod keys;
mod logins;
mod nginx_proxy;
mod proxy;
mod reconcile;
mod route;
mod service;
mod text;
mod traefik;
mod watchtower;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};

use self::keys::ProxySetting;
use self::logins::LoginSecrets;
use self::proxy::{Proxies, ProxyKind, binds_one_address};
use self::route::{StarterRoute, TRIAL, Withheld};
use self::service::StarterService;
use self::text::scalar;
use super::bounds::{MAX_MANIFEST, MAX_ROUTES};
use super::compose::{in_host_mode, is_loopback_port, web_port};
use super::merge::volume_source;
use super::yaml::scalar::parse_bool;
use super::yaml::{YamlEntry, YamlNode, to_value};
use crate::values::cidr;
use crate::values::id::{Domain, is_address, is_domain};

pub use self::domain::DomainChoice;
pub use self::logins::StarterSecret;
pub use self::text::deployment_name;
pub(crate) use guards::{check_guards, proxy_settings};

/// Returns an sslip.io domain, which resolves to `address` without any DNS setup.
pub fn trial_domain(deployment: &str, address: IpAddr) -> String {
    let address = match address {
        IpAddr::V4(address) => address.to_string().replace('.', "-"),
        // Write out all groups, since `::1` would make the label start or end with a hyphen.
        IpAddr::V6(address) => {
            let groups = address.segments().map(|group| format!("{group:x}"));
            groups.join("-")
        }
    };
    format!("{deployment}.{address}{TRIAL}")
}

/// Returns true for a domain that [`trial_domain`] or [`trial_address`] may have chosen.
pub fn is_trial_domain(domain: &str) -> bool {
    domain.ends_with(TRIAL) || is_address(domain)
}

/// Returns the first of `addresses` that can get a certificate, and is not among the `routed`
/// domains.
pub fn trial_address<'a>(
    addresses: &[IpAddr],
    routed: impl Iterator<Item = &'a Domain>,
) -> Option<Ipv4Addr> {
    let routed: BTreeSet<&str> = routed.map(Domain::as_str).collect();

    addresses.iter().find_map(|&address| match address {
        IpAddr::V4(public) if !cidr::private().any(|block| block.contains(address)) => {
            (!routed.contains(&*public.to_string())).then_some(public)
        }
        _ => None,
    })
}

/// Returns true if `address` is reachable only from a private network.
pub fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_private(),
        IpAddr::V6(address) => address.is_unique_local(),
    }
}

/// Returns the beginning of `jaco.yaml` with the deployment named after the compose project.
pub(crate) fn named(head: &str, name: Option<&str>) -> String {
    match (name.and_then(deployment_name), head.split_once('\n')) {
        (Some(name), Some((_, rest))) => format!("deployment: {name}\n{}", without_folder(rest)),
        _ => head.to_owned(),
    }
}

/// Removes the line that ties a generated `jaco.yaml` to the name of its folder.
pub fn without_folder(text: &str) -> String {
    let lines = text.split_inclusive('\n');

    lines.filter(|line| !line.starts_with("folder:")).collect()
}

/// A generated `jaco.yaml`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Starter {
    /// The file's text, with a comment for each decision.
    pub text: String,
    /// The services whose routes still lack a domain.
    pub without_domain: Vec<String>,
    /// A sentence for each route that is commented out.
    pub withheld_routes: Vec<String>,
    /// The cluster secrets to set before the file is applied.
    pub secrets: Vec<StarterSecret>,
    /// True if the compose file publishes port 80 or 443, and no route takes its place.
    pub drops_site: bool,
    /// The domain, path and service of each route that is not commented out.
    pub(crate) routed: Vec<(Option<String>, String, String)>,
}

impl Starter {
    /// Returns true if the file has a route for `domain` that is not commented out.
    pub fn routes(&self, domain: &str) -> bool {
        let mut domains = self
            .routed
            .iter()
            .filter_map(|(domain, ..)| domain.as_ref());

        domains.any(|routed| routed.eq_ignore_ascii_case(domain))
    }
}

/// Generates the file, starting with `head`.
///
/// `inactive` has the services whose profiles are off, among which the proxy may be.
/// `choice` is used for published services that specify no domain. `is_privileged` identifies the
/// services that need `allow_privileged`, and `undecided` suggests a kind for an ambiguous relative
/// bind.
pub(crate) fn write(
    compose: &YamlNode,
    inactive: &[YamlEntry],
    head: &str,
    choice: Option<DomainChoice<'_>>,
    is_privileged: impl Fn(&str) -> bool,

    undecided: impl Fn(&str) -> Option<(String, &'static str)>,
) -> Starter {
    let services: Vec<_> = compose
        .section("services")
        .iter()
        .map(StarterService::new)
        .collect();
    let mut keys = head.lines().filter_map(|line| line.split_once(':'));
    let deployment = keys.find_map(|(key, value)| (key == "deployment").then(|| value.trim()));
    let deployment = deployment.and_then(deployment_name).unwrap_or_default();
    let mut logins = LoginSecrets::new(&deployment);
    let off: Vec<_> = inactive.iter().map(StarterService::new).collect();
    let proxies = Proxies::new(compose, services.iter().chain(&off).collect());

    let labelled = labelled_services(compose, inactive);
    let mut routes = proxied_routes(&labelled, &proxies, &mut logins);
    withhold_inactive(&mut routes, &off);
    let proxied: BTreeSet<&str> = routes.iter().map(|route| route.service).collect();

    let domain = choice.map(DomainChoice::domain);
    if let Some(chosen) = choice.and_then(|choice| choice.route(&routes)) {
        routes.retain(|route| route.domain != chosen.domain || !route.path.is_empty());
        routes.insert(0, chosen);
    }
    if proxied.is_empty() {
        add_published_routes(&mut routes, compose, &services, domain);
    }
    if let Some(domain) = domain.filter(|_| routes.is_empty()) {
        routes = domain::guess(&services, domain);
    }

    withhold_enclosed(&mut routes, compose, &services);
    route::mark_public(&mut routes);

    let mut ports = services
        .iter()
        .filter(|service| service.has_addresses())
        .flat_map(|service| service.node.items("ports"));
    let routed: Vec<_> = routes
        .iter()
        .filter(|route| route.withheld.is_none())
        .map(|route| {
            (
                route.domain.clone(),
                route.path.clone(),
                route.service.to_owned(),
            )
        })
        .collect();
    let drops_site = routed.is_empty() && ports.any(takes_web_port);

    let mut text = format!("# How JACO runs the compose file next to this one.\n{head}");
    if !routes.is_empty() {
        text += "routes:\n";
        text.extend(routes.iter().map(StarterRoute::to_yaml));
    }
    let updates = watchtower::settings(&services);
    let mut entries = String::new();
    for service in &services {
        let name = service.name;
        if service.web_ports().next().is_some() && !proxied.is_empty() && !proxied.contains(name) {
            let _ = writeln!(
                entries,
                "  # JACO's ingress replaces `{}`: add `replicas: 0` to turn it off.",
                name.escape_debug()
            );
        }
        let mut settings = settings(service, is_privileged(name), &undecided);

        settings.extend(updates.get(name).copied());
        if !settings.is_empty() {
            let _ = write!(entries, "  - name: {}\n{settings}", scalar(name));
        }
    }
    if !entries.is_empty() {
        text += "services:\n";
        text += &entries;
    }
    let open = routes
        .iter()
        .filter(|it| it.domain.is_none() && it.withheld.is_none());
    let mut secrets = logins.secrets;
    secrets.retain(|secret| routes.iter().any(|it| it.keys.uses_secret(&secret.name)));
    Starter {
        text,
        secrets,
        drops_site,
        routed,
        withheld_routes: routes
            .iter()
            .filter_map(StarterRoute::why_withheld)
            .collect(),
        without_domain: open.map(|route| route.service.to_owned()).collect(),
    }
}

/// Returns the active services, and the inactive proxies: wherever one runs, its labels apply too.
fn labelled_services<'a>(
    compose: &'a YamlNode,
    inactive: &'a [YamlEntry],
) -> Vec<StarterService<'a>> {
    let off = inactive.iter().map(StarterService::new);
    let off_proxies = off.filter(|service| ProxyKind::of(service).is_some());

    let active = compose.section("services").iter().map(StarterService::new);
    active.chain(off_proxies).collect()
}

/// Returns the routes that services declare for Traefik, caddy-docker-proxy and nginx-proxy.
fn proxied_routes<'a>(
    services: &'a [StarterService<'a>],
    proxies: &Proxies<'a>,
    logins: &mut LoginSecrets<'_>,
) -> Vec<StarterRoute<'a>> {
    let traefik = traefik::Traefik::new(services, proxies, logins);
    let caddy = caddy::Caddy::new(services, proxies, logins);
    let nginx_proxy = nginx_proxy::NginxProxy::new(proxies);
    // With chained proxies, the application's own route is listed first so that it wins.
    let mut services: Vec<&StarterService<'a>> = services.iter().collect();
    services.sort_by_cached_key(|service| service.web_ports().next().is_some());
    let too_many = |service| {
        let reason = "the labels describe more routes than fit into jaco.yaml".to_owned();
        vec![StarterRoute::new(service, "", 80).withhold(Withheld::Unsupported(reason))]
    };
    let kinds = [ProxyKind::Traefik, ProxyKind::Caddy, ProxyKind::NginxProxy];
    let containers = kinds.map(|kind| (kind, proxies.find(kind).ok().flatten()));

    let mut routes = Vec::new();
    for service in services {
        let mut own = Vec::new();
        for (kind, container) in containers {
            let mut declared = match kind {
                ProxyKind::Traefik => traefik.routes(service),
                ProxyKind::Caddy => caddy.routes(service),
                ProxyKind::NginxProxy => nginx_proxy.routes(service),
            };
            if let Some(proxy) = container {
                proxy.withhold_unreachable(service, &mut declared);
            }
            own.append(&mut declared);
        }

        own.sort_by(|a, b| (&a.domain, &a.path).cmp(&(&b.domain, &b.path)));
        routes.append(&mut own);
        if routes.len() >= MAX_ROUTES {
            return too_many(service.name);
        }
    }
    let routes = reconcile::reconcile(routes.into_iter().map(StarterRoute::checked).collect());
    let size: usize = routes.iter().map(|route| route.to_yaml().len()).sum();
    // The other half is for the services.
    if size > MAX_MANIFEST / 2 {
        return too_many(routes[0].service);
    }
    routes
}

/// Withholds the routes to services whose profiles are off.
fn withhold_inactive(routes: &mut [StarterRoute<'_>], inactive: &[StarterService<'_>]) {
    let names: BTreeSet<&str> = inactive.iter().map(|service| service.name).collect();

    for route in routes
        .iter_mut()
        .filter(|route| names.contains(route.service))
    {
        let reason = "its profile is off".to_owned();
        route.withheld.get_or_insert(Withheld::Unsupported(reason));
    }
}

/// Withholds the routes to services that have only internal networks. Docker publishes none of
/// their ports, and other nodes cannot reach them.
fn withhold_enclosed(
    routes: &mut [StarterRoute<'_>],
    compose: &YamlNode,
    services: &[StarterService<'_>],
) {
    let is_internal = |network: &str| {
        let flag = compose.get("networks")?.get(network)?.get("internal")?;
        parse_bool(flag.as_text()?)
    };
    let enclosed: BTreeSet<&str> = services
        .iter()
        .filter(|service| {
            service.networks().is_some_and(|networks| {
                networks
                    .into_iter()
                    .all(|network| is_internal(network) == Some(true))
            })
        })
        .map(|service| service.name)
        .collect();

    for route in routes
        .iter_mut()
        .filter(|route| enclosed.contains(route.service))
    {
        let reason = "it has only `internal` networks".to_owned();
        route.withheld.get_or_insert(Withheld::Protected(reason));
    }
}

/// Adds a route for each service that has none and publishes port 80 or 443 itself.
fn add_published_routes<'a>(
    routes: &mut Vec<StarterRoute<'a>>,
    compose: &YamlNode,
    services: &[StarterService<'a>],
    domain: Option<&str>,
) {
    let chosen = routes.first().map(|route| route.service);

    for service in services.iter().filter(|service| service.has_addresses()) {
        if chosen == Some(service.name) {
            continue;
        }

        // Prefer port 443: a server that has both usually only redirects to it from port 80.
        let ports = service.web_ports().filter_map(|entry| {
            let (host, container) = web_port(entry)?;
            Some((is_loopback_port(entry), host == 80, container))
        });
        let Some((is_local, is_plain, port)) = ports.min() else {
            continue;
        };
        // The first service gets the domain, and the others get subdomains.
        let own = domain.map(|domain| match routes.len() {
            0 => domain.to_owned(),
            _ => format!("{}.{domain}", service.name),
        });
        let reason = if is_local {
            Some("the compose file publishes the port on the loopback address only")
        } else if binds_one_address(compose) {
            Some("a network publishes its ports on one address only")
        } else {
            ProxyKind::of(service).map(|_| "it is a proxy, which may trust the ingress's address")
        };
        let mut route = StarterRoute::new(service.name, "", port);
        if !is_plain {
            route = route.with(&ProxySetting::upstream_tls());
        }
        routes.push(StarterRoute {
            domain: own.filter(|own| is_domain(own) || is_address(own)),
            comment: "the compose file publishes port 80 or 443".to_owned(),
            withheld: reason.map(|reason| Withheld::Protected(reason.to_owned())),
            ..route
        });
    }
}

/// Returns the lines of a service's entry that its compose keys need to be valid.
fn settings(
    service: &StarterService<'_>,
    is_privileged: bool,
    undecided: impl Fn(&str) -> Option<(String, &'static str)>,
) -> String {
    let mut text = String::new();
    let ports = service.node.items("ports");
    if !ports.is_empty() && !service.has_addresses() {
        text += "    ports: [] # with its network_mode it cannot publish any\n";
    } else {
        text.extend(changed_ports(ports));
    }
    if is_privileged {
        text += "    allow_privileged: true # needs a token with --allow-privileged\n";
    }
    let binds = service.node.items("volumes").iter().filter_map(bind);
    let binds: BTreeMap<_, _> = binds.filter_map(undecided).collect();
    if !binds.is_empty() {
        text += "    binds: # data: a volume, filled by `jaco volume import`; config: a fresh \
                 copy at each restart\n";
    }
    for (bind, word) in binds {
        let _ = writeln!(text, "      {}: {word}", scalar(&bind));
    }
    text
}

/// Returns the line that replaces a service's `ports`, if any of them must change.
fn changed_ports(ports: &[YamlNode]) -> Option<String> {
    let mut reasons = Vec::new();
    if ports.iter().any(takes_web_port) {
        reasons.push("without 80 and 443, which JACO's ingress uses");
    }
    if ports.iter().any(|port| in_host_mode(port).is_some()) {
        reasons.push("mode host keeps the client's address, and opens only where the service runs");
    }

    let entries: Vec<String> = ports
        .iter()
        .filter(|port| !takes_web_port(port))
        .map(|port| {
            in_host_mode(port)
                .unwrap_or_else(|| to_value(port))
                .to_string()
        })
        .collect();
    (!reasons.is_empty()).then(|| {
        format!(
            "    ports: [{}] # replaces the compose file's: {}\n",
            entries.join(", "),
            reasons.join("; ")
        )
    })
}

/// Returns true if an entry of `ports` publishes 80 or 443, even on an address that JACO rejects.
fn takes_web_port(entry: &YamlNode) -> bool {
    let short = entry.as_text().and_then(|text| text.rsplit(':').nth(1));
    let long = entry.get("published").and_then(YamlNode::as_text);

    web_port(entry).is_some() || matches!(short.or(long), Some("80" | "443"))
}

/// Returns the source of a volume entry if it is a relative bind.
fn bind(volume: &YamlNode) -> Option<&str> {
    volume_source(volume).filter(|source| source.starts_with(['.', '~']))
}
