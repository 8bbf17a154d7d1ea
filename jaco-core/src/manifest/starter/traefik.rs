//! Turns the labels for Traefik into routes.

use std::collections::{BTreeMap, BTreeSet};

use super::route::{StarterRoute, Withheld};
use super::rule;
use super::service::{StarterService, last_number};
use crate::manifest::bounds::MAX_ROUTES;
use crate::manifest::yaml::YamlNode;

/// Middlewares that can be dropped without exposing anything more to clients.
const HARMLESS: [&str; 10] = [
    "buffering",
    "circuitbreaker",
    "compress",
    "contenttype",
    "errors",
    "headers",
    "inflightreq",
    "ratelimit",
    "retry",
    "stripprefix",
];
/// The usual names of the entry points on ports 80 and 443.
const PUBLIC_ENTRY_POINTS: [&str; 8] = [
    "http",
    "https",
    "insecure",
    "secure",
    "web",
    "web-secure",
    "web-secured",
    "websecure",
];

/// The settings that apply across services.
pub(super) struct Traefik<'a> {
    /// Traefik's static configuration, keyed like its variables: `entrypoints_web_address`.
    options: BTreeMap<String, &'a str>,
    /// The middlewares of entry points, by entry point.
    entry_middlewares: BTreeMap<String, &'a str>,
    /// The type and first value of each middleware that a label defines.
    middlewares: BTreeMap<String, (String, &'a str)>,
}

/// The effect of a router's middlewares.
#[derive(Default)]
struct Effects<'a> {
    redirects_to_https: bool,
    stripped: Vec<&'a str>,
    dropped: BTreeSet<&'static str>,
    protection: Option<Withheld>,
}

impl<'a> Traefik<'a> {
    pub(super) fn new(services: &[StarterService<'a>]) -> Self {
        let options: BTreeMap<_, _> = services.iter().flat_map(options).collect();
        let entry_middlewares = options.iter().filter_map(|(key, names)| {
            let entry = key
                .strip_prefix("entrypoints_")?
                .strip_suffix("_http_middlewares")?;
            Some((entry.to_owned(), *names))
        });
        let labels = services
            .iter()
            .flat_map(|it| it.labels_below("traefik.http.middlewares."));
        let mut middlewares = BTreeMap::new();
        for (key, text) in labels {
            let mut parts = key.split('.').map(str::to_owned);
            let (name, kind) = (
                parts.next().unwrap_or_default(),
                parts.next().unwrap_or_default(),
            );
            let known = middlewares.entry(name).or_insert((kind.clone(), text));
            if HARMLESS.contains(&&*known.0) {
                *known = (kind, text);
            }
        }
        Self {
            entry_middlewares: entry_middlewares.collect(),
            options,
            middlewares,
        }
    }

    pub(super) fn routes(&self, service: &StarterService<'a>) -> Vec<StarterRoute<'a>> {
        let by_default = ["docker", "swarm"].iter().find_map(|provider| {
            self.options
                .get(&format!("providers_{provider}_exposedbydefault"))
                .copied()
        });
        let enabled = service
            .label("traefik.enable")
            .or(by_default)
            .unwrap_or("true");
        if !matches!(&*enabled.trim().to_ascii_lowercase(), "true" | "t" | "1") {
            return Vec::new();
        }
        let mut ports = service.labels_below("traefik.http.services.");
        let port = ports.find(|(key, _)| key.ends_with(".loadbalancer.server.port"));
        let port = port
            .and_then(|(_, port)| last_number(port))
            .unwrap_or(service.default_port);
        let (mut routes, mut redirects) = (Vec::new(), Vec::new());
        for (key, rule) in service.labels_below("traefik.") {
            let Some(owner) = key.strip_suffix(".rule") else {
                continue;
            };
            if routes.len() + redirects.len() >= MAX_ROUTES {
                return [routes, redirects].concat();
            }
            let Some(router) = owner.strip_prefix("http.routers.") else {
                let reason = format!("`traefik.{key:.100}` is not the rule of an HTTP router");
                routes.push(
                    StarterRoute::new(service.name, "", port)
                        .withhold(Withheld::Unsupported(reason)),
                );
                continue;
            };
            match self.router(service, router, rule, port) {
                (found, true) => redirects.extend(found),
                (found, false) => routes.extend(found),
            }
        }
        // A router that redirects to HTTPS serves nothing if another one has the domain.
        let served: BTreeSet<_> = routes.iter().map(|route| route.domain.clone()).collect();
        redirects.retain(|it| it.domain.is_some() && !served.contains(&it.domain));
        [routes, redirects].concat()
    }

    /// Returns the routes of a router, and whether it only redirects to HTTPS.
    fn router(
        &self,
        service: &StarterService<'a>,
        name: &str,
        rule: &str,
        port: u16,
    ) -> (Vec<StarterRoute<'a>>, bool) {
        let setting = |key: &str| service.label(&format!("traefik.http.routers.{name}.{key}"));
        let entry_points: Vec<String> = names(setting("entrypoints"))
            .map(str::to_ascii_lowercase)
            .collect();
        let inherited = self.entry_middlewares.iter();
        let inherited =
            inherited.filter(|(entry, _)| entry_points.is_empty() || entry_points.contains(entry));
        let inherited = inherited.flat_map(|(_, middlewares)| names(Some(middlewares)));
        let effects = self.effects(names(setting("middlewares")).chain(inherited));
        // A container can have several ports, each a Traefik service with its own router.
        let target = local_name(setting("service").unwrap_or(name));
        let own = service.label(&format!(
            "traefik.http.services.{target}.loadbalancer.server.port"
        ));
        let port = own.and_then(last_number).unwrap_or(port);
        let is_redirect = effects.redirects_to_https && effects.protection.is_none();
        let withheld = effects.protection.or_else(|| {
            if target.contains('@') {
                Some(Withheld::Protected(format!(
                    "its router points to `{target:.100}`"
                )))
            } else if setting("tls.options").is_some_and(|options| options != "default") {
                let reason = "its TLS options may require client certificates";
                Some(Withheld::Protected(reason.to_owned()))
            } else if entry_points.iter().any(|entry| self.is_public(entry)) {
                None
            } else {
                let reason = format!(
                    "entry point `{:.100}` may be private",
                    entry_points.first()?
                );
                Some(Withheld::Unsupported(reason))
            }
        });
        let routes = rule::parse(rule).into_iter().map(|alternative| {
            let host = alternative.host.unwrap_or_default();
            let prefix = alternative.prefix.unwrap_or_default();
            let unsupported = alternative.unsupported.map(|condition| {
                Withheld::Unsupported(format!("routes cannot match {condition:.100}"))
            });
            let mut route = StarterRoute::new(service.name, host, port).below(prefix);
            route.strip_path = effects.stripped.contains(&prefix.trim_end_matches('/'));
            for kind in effects
                .dropped
                .iter()
                .filter(|it| **it != "stripprefix" || !route.strip_path)
            {
                route.comment += &format!("; without {kind}");
            }
            route.withhold(unsupported).withhold(withheld.clone())
        });
        (routes.collect(), is_redirect)
    }

    fn effects(&self, middlewares: impl Iterator<Item = &'a str>) -> Effects<'a> {
        const MAX_NAMED: usize = 5;
        let mut effects = Effects::default();
        let mut restricting = Vec::new();
        for name in middlewares {
            let key = local_name(name).to_ascii_lowercase();
            let (kind, value) = match self.middlewares.get(&key) {
                Some((kind, value)) => (kind.as_str(), *value),
                None if is_https_redirect(&key) => ("redirectscheme", ""),
                None => ("defined elsewhere", ""),
            };
            if kind == "stripprefix" && effects.stripped.is_empty() {
                effects
                    .stripped
                    .extend(names(Some(value)).map(|it| it.trim_end_matches('/')));
            }
            if kind == "redirectscheme" {
                effects.redirects_to_https = true;
            } else if let Some(kind) = HARMLESS.iter().find(|it| **it == kind) {
                effects.dropped.insert(kind);
            } else {
                restricting.push(format!("`{name:.100}` ({kind:.30})"));
                if restricting.len() == MAX_NAMED {
                    break;
                }
            }
        }
        if !restricting.is_empty() {
            effects.protection = Some(Withheld::Protected(format!(
                "middleware {} may restrict access, and JACO's ingress has no equivalent",
                restricting.join(", ")
            )));
        }
        effects
    }

    fn is_public(&self, entry_point: &str) -> bool {
        match self
            .options
            .get(&format!("entrypoints_{entry_point}_address"))
        {
            Some(address) => {
                let address = address
                    .trim_start_matches("0.0.0.0")
                    .trim_end_matches("/tcp");
                matches!(address, ":80" | ":443")
                    || address.starts_with(':') && PUBLIC_ENTRY_POINTS.contains(&entry_point)
            }
            None => PUBLIC_ENTRY_POINTS.contains(&entry_point),
        }
    }
}

/// Returns a service's flags and `TRAEFIK_` variables, interpreted as Traefik options.
fn options<'a>(service: &StarterService<'a>) -> impl Iterator<Item = (String, &'a str)> {
    let command = service
        .node
        .items("command")
        .iter()
        .chain(service.node.get("command"));
    let words = command
        .filter_map(YamlNode::as_text)
        .flat_map(str::split_whitespace);
    let flags = words.filter_map(|word| word.strip_prefix("--")?.split_once('='));
    let variables = service.environment.iter();
    let variables =
        variables.filter_map(|(name, text)| Some((name.strip_prefix("TRAEFIK_")?, *text)));
    flags
        .chain(variables)
        .map(|(key, text)| (key.to_ascii_lowercase().replace('.', "_"), text))
}

fn names(list: Option<&str>) -> impl Iterator<Item = &str> {
    let names = list.unwrap_or_default().split(',').map(str::trim);
    names.filter(|name| !name.is_empty())
}

/// Removes the provider suffix from a name that is defined by labels.
fn local_name(name: &str) -> &str {
    name.trim_end_matches("@docker").trim_end_matches("@swarm")
}

/// Returns true for the names that Traefik's guides use for the HTTPS redirect middleware.
fn is_https_redirect(name: &str) -> bool {
    let name = name.trim_end_matches("@file");
    matches!(
        name,
        "https-redirect" | "redirect-to-https" | "redirect-https"
    )
}
