//! Turns the labels for Traefik into routes.

mod backend;
mod instance;
mod middleware;
mod redirect;
mod rule;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use self::backend::TraefikServices;
use self::instance::TraefikInstance;
use self::middleware::{Effect, Middlewares};
use self::redirect::RegexEffect;
use self::values::names;
use super::keys::ProxySetting;
use super::logins::LoginSecrets;
use super::proxy::{Proxies, ProxyKind};
use super::route::{StarterRoute, Withheld};
use super::service::StarterService;
use crate::bounds::MAX_ROUTES;
use crate::values::id::is_domain;

const ROUTERS: &str = "traefik.http.routers.";
/// The labels of a router that are understood.
const ROUTER_OPTIONS: [&str; 9] = [
    "entrypoints",
    "middlewares",
    "priority",
    "rule",
    "rulesyntax",
    "service",
    "tls",
    "tls.certresolver",
    "tls.options",
];

/// The settings that apply across services.
pub(super) struct Traefik<'a> {
    instance: TraefikInstance<'a>,
    /// The reason why no route can be trusted.
    obstacle: Option<String>,
    middlewares: Middlewares<'a>,
    services: TraefikServices<'a>,
    /// The routers that several containers define differently. Traefik drops them.
    conflicts: BTreeSet<&'a str>,
}

/// The route for one alternative of a router's rule.
struct Candidate<'a> {
    route: StarterRoute<'a>,
    has_tls: bool,
    redirects_to_https: bool,
}

impl<'a> Traefik<'a> {
    pub(super) fn new(
        services: &'a [StarterService<'a>],
        proxies: &Proxies<'a>,
        logins: &mut LoginSecrets<'_>,
    ) -> Self {
        let found = proxies.find(ProxyKind::Traefik);
        let proxy = found.clone().ok().flatten();
        let instance = proxy.map(TraefikInstance::new).unwrap_or_default();
        let enabled = || {
            services
                .iter()
                .filter(|service| instance.is_enabled(service))
        };

        Self {
            obstacle: found.err().or_else(|| instance.obstacle()),
            middlewares: Middlewares::new(services, logins),
            services: TraefikServices::new(enabled()),
            conflicts: conflicts(enabled()),
            instance,
        }
    }

    pub(super) fn routes(&self, service: &'a StarterService<'a>) -> Vec<StarterRoute<'a>> {
        if !self.instance.is_enabled(service) {
            return Vec::new();
        }

        let (mut routes, mut candidates) = (Vec::from_iter(without_rule(service)), Vec::new());
        for (key, rule) in service.labels_below("traefik.") {
            let Some(owner) = key.strip_suffix(".rule") else {
                continue;
            };
            if candidates.len() >= MAX_ROUTES {
                return candidates
                    .into_iter()
                    .map(|it: Candidate<'a>| it.route)
                    .collect();
            }
            match owner.strip_prefix("http.routers.") {
                Some(router) => candidates.extend(self.router(service, router, rule.text)),
                None => routes.extend(self.other_router(service, owner, rule.text)),
            }
        }

        // Of two routers with the same rule, the first one becomes the route.
        candidates.sort_by_key(|it| (!it.has_tls, it.redirects_to_https));
        let (redirects, others): (Vec<_>, Vec<_>) =
            candidates.into_iter().partition(Candidate::only_redirects);
        routes.extend(others.into_iter().map(|it| it.route));
        // A router that redirects to HTTPS serves nothing if another one has the domain.
        let served: BTreeSet<_> = routes.iter().map(|route| route.domain.clone()).collect();
        let redirects = redirects.into_iter().map(|it| it.route);
        let alone =
            redirects.filter(|route| route.domain.is_some() && !served.contains(&route.domain));
        let reason = "its router only redirects to HTTPS, where no router serves it";
        let unserved = (self.instance.is_known()).then(|| Withheld::Unsupported(reason.to_owned()));
        routes.extend(alone.map(|route| StarterRoute {
            is_isolated: unserved.is_some(),
            ..route.withhold(unserved.clone())
        }));
        routes
    }

    /// Returns the withheld routes for the rule of a TCP router, or of Traefik 1.
    fn other_router(
        &self,
        service: &StarterService<'a>,
        owner: &str,
        rule: &str,
    ) -> Vec<StarterRoute<'a>> {
        let reason = format!("`traefik.{owner:.100}.rule` is not the rule of an HTTP router");
        let listed = service.label(&format!("traefik.{owner}.entrypoints"));
        let entry_points = self.instance.entry_points(listed);
        let takes_https = owner.starts_with("tcp.")
            && entry_points
                .iter()
                .any(|entry| self.instance.is_public(entry, true));

        // On the port for HTTPS, a TCP router may take its hosts away from the HTTP routers.
        let hosts = rule
            .split('`')
            .filter(|host| takes_https && is_domain(host));
        let protected = |host: &str| {
            StarterRoute::to(service, host, None).withhold(Withheld::Protected(reason.clone()))
        };
        let mut routes: Vec<StarterRoute<'a>> = hosts.map(protected).collect();
        if routes.is_empty() {
            routes
                .push(StarterRoute::to(service, "", None).withhold(Withheld::Unsupported(reason)));
        }
        routes
    }

    fn router(
        &self,
        service: &'a StarterService<'a>,
        name: &str,
        rule: &str,
    ) -> Vec<Candidate<'a>> {
        let setting = |key: &str| service.label(&format!("{ROUTERS}{name}.{key}"));
        let instance = &self.instance;
        let entry_points = instance.entry_points(setting("entrypoints"));

        let inherited = entry_points
            .iter()
            .flat_map(|entry| instance.middlewares(entry));
        let middlewares = inherited.chain(names(setting("middlewares")));
        let (steps, unexpanded) = self.middlewares.expand(middlewares.collect());
        let backend = self.services.backend(service, setting("service"));
        let last = Vec::from_iter(backend.settings.into_iter().chain(unexpanded));

        let tls = format!("{ROUTERS}{name}.tls");
        let asks_for_tls = service
            .labels_below(&tls)
            .any(|(_, label)| label.text != "false");
        let has_tls = asks_for_tls || entry_points.iter().any(|entry| instance.has_tls(entry));
        let withheld = self.obstacle(service, name, &entry_points).or_else(|| {
            let is_public = |entry: &String| instance.is_public(entry, asks_for_tls);
            let listed = entry_points.join("`, `");
            let reason = format!("entry point `{listed:.100}` may be private");
            (!entry_points.iter().any(is_public)).then_some(Withheld::Unsupported(reason))
        });

        let priority = setting("priority").and_then(|it| it.parse().ok());
        let priority = priority.filter(|priority| *priority != 0);
        let candidates = rule::parse(rule).into_iter().map(|alternative| {
            let prefix = alternative.prefix.unwrap_or_default();
            let unsupported = alternative.unsupported.map(|condition| {
                Withheld::Unsupported(format!("routes cannot match {condition:.100}"))
            });
            let route = StarterRoute::to(backend.container, &alternative.domain(), backend.port);
            let route = StarterRoute {
                priority: priority.unwrap_or(rule.len().try_into().unwrap_or(i64::MAX)),
                is_isolated: route.is_isolated || withheld.is_some(),
                ..route.below(prefix)
            };
            let mut candidate = Candidate {
                route: route.withhold(unsupported).withhold(withheld.clone()),
                has_tls,
                redirects_to_https: false,
            };
            for step in &steps {
                candidate = candidate.after(step);
                // Nothing after a redirect sees the request.
                if candidate.route.keys.has("redirect") {
                    return candidate;
                }
            }
            candidate.route = last.iter().fold(candidate.route, StarterRoute::with);
            candidate
        });
        candidates.collect()
    }

    /// Returns the reason if Traefik may ignore a router, or reject clients before it.
    fn obstacle(
        &self,
        service: &StarterService<'a>,
        name: &str,
        entry_points: &[String],
    ) -> Option<Withheld> {
        let options = service.label(&format!("{ROUTERS}{name}.tls.options"));
        let may_require_certificates = options.is_some_and(|options| options != "default")
            || entry_points
                .iter()
                .any(|entry| self.instance.may_require_certificates(entry));

        let middlewares = service.label(&format!("{ROUTERS}{name}.middlewares"));
        let has_empty_name =
            middlewares.is_some_and(|list| list.split(',').any(|name| name.trim().is_empty()));
        if has_empty_name {
            let reason = "a middleware has no name, perhaps because a variable is empty";
            return Some(Withheld::Protected(reason.to_owned()));
        }

        let reason = if may_require_certificates {
            "its TLS options may require client certificates".to_owned()
        } else if let Some(label) = unknown_label(service) {
            format!("the label `traefik.{label:.100}` may restrict access")
        } else if self.instance.ignores_labels_of(service) {
            "Traefik reads the labels under `deploy` only in a swarm".to_owned()
        } else if self.conflicts.contains(name) {
            format!("another container defines the router `{name:.100}` differently")
        } else if !self.instance.meets_constraints(service) {
            "the constraints of Traefik's provider may exclude it".to_owned()
        } else {
            self.obstacle.clone()?
        };
        Some(Withheld::Protected(reason))
    }
}

impl Candidate<'_> {
    fn after(mut self, step: &Effect<'_>) -> Self {
        let route = &mut self.route;
        let setting = match step {
            Effect::Set(setting) if route.strip_path && setting.is_key("forward_auth") => {
                let what = "forward authentication of a stripped path";
                self.route = self.route.with(setting);
                &ProxySetting::unconvertible(what)
            }
            Effect::Set(setting) => setting,
            Effect::Chain(_) => return self,
            Effect::StripPrefix(prefixes) => {
                let mut prefixes = names(Some(prefixes)).map(|it| it.trim_end_matches('/'));
                if route.strip_path || !prefixes.any(|it| it == route.path) {
                    &ProxySetting::dropped("stripprefix of another path")
                } else {
                    route.strip_path = true;
                    return self;
                }
            }
            Effect::RedirectToHttps => {
                self.redirects_to_https = true;
                return self;
            }
            Effect::RedirectRegex {
                regex,
                replacement,
                is_permanent,
            } => {
                let host = route.domain.as_deref().unwrap_or_default();
                let outcome = redirect::evaluate(regex, replacement, host);
                let setting = match outcome.filter(|_| !route.strip_path) {
                    Some(RegexEffect::Served) => return self,
                    Some(RegexEffect::ToHttps) => return self.after(&Effect::RedirectToHttps),
                    Some(RegexEffect::To(url)) => ProxySetting::redirect(&url, None, *is_permanent),
                    Some(RegexEffect::Below(url)) => {
                        ProxySetting::redirect(&url, Some(&route.path), *is_permanent)
                    }
                    None => None,
                };
                let what = format!("redirectregex `{regex:.100}`");
                &setting.unwrap_or_else(|| ProxySetting::unconvertible(&what))
            }
        };
        self.route = self.route.with(setting);
        self
    }

    /// Returns true if the router does nothing that the ingress does not do by itself.
    fn only_redirects(&self) -> bool {
        let StarterRoute { keys, withheld, .. } = &self.route;
        let is_protected = keys.is_guarded() || matches!(withheld, Some(Withheld::Protected(_)));
        self.redirects_to_https && !self.has_tls && !is_protected && !keys.has("redirect")
    }
}

/// Returns a withheld route for an enabled container that has Traefik's default rule.
fn without_rule<'a>(service: &StarterService<'a>) -> Option<StarterRoute<'a>> {
    service.label("traefik.enable")?;
    let has_purpose = |key: &str| key.ends_with(".rule") || key.contains(".middlewares.");
    let mut keys = service.labels_below("traefik.").map(|(key, _)| key);

    let reason = "it has no rule, so Traefik derives its domain from `defaultRule`";
    (!keys.any(has_purpose) && service.image_name() != "traefik").then(|| {
        StarterRoute::to(service, "", None).withhold(Withheld::Unsupported(reason.to_owned()))
    })
}

/// Returns a label below `traefik` that is not understood. If Traefik does not know it either, it
/// ignores the entire container.
fn unknown_label<'a>(service: &'a StarterService<'_>) -> Option<&'a str> {
    let mut keys = service.labels_below("traefik.").map(|(key, _)| key);

    keys.find(|key| match key.splitn(4, '.').collect::<Vec<_>>()[..] {
        ["http", "routers", _, option] => {
            let is_harmless =
                option.starts_with("tls.domains") || option.starts_with("observability");
            !is_harmless && !ROUTER_OPTIONS.contains(&option)
        }
        ["http", "middlewares" | "services", _, _]
        | [
            "docker" | "swarm",
            "allownonrunning" | "lbswarm" | "network",
        ] => false,
        ["http" | "docker" | "swarm", ..] => true,
        _ => false,
    })
}

fn conflicts<'a>(containers: impl Iterator<Item = &'a StarterService<'a>>) -> BTreeSet<&'a str> {
    let mut first: BTreeMap<&str, Vec<(&str, &str)>> = BTreeMap::new();
    let mut conflicts = BTreeSet::new();

    for container in containers {
        let mut routers: BTreeMap<&str, Vec<(&str, &str)>> = BTreeMap::new();
        for (key, label) in container.labels_below(ROUTERS) {
            let (name, option) = key.split_once('.').unwrap_or((key, ""));
            routers.entry(name).or_default().push((option, label.text));
        }

        for (name, options) in routers {
            if *first.entry(name).or_insert_with(|| options.clone()) != options {
                conflicts.insert(name);
            }
        }
    }
    conflicts
}
