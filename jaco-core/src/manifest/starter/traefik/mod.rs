//! Turns the labels for Traefik into routes.

mod middleware;
mod redirect;
mod rule;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use self::middleware::{Effect, Middlewares};
use self::redirect::RegexEffect;
use self::values::{is_true, local_name, names};
use super::keys::ProxySetting;
use super::logins::LoginSecrets;
use super::route::{StarterRoute, Withheld};
use super::service::{StarterService, last_number};
use crate::manifest::bounds::MAX_ROUTES;
use crate::manifest::yaml::YamlNode;

/// The usual names of the entry point on port 80.
const PLAIN_ENTRY_POINTS: [&str; 3] = ["http", "insecure", "web"];
/// The usual names of the entry point on port 443.
const SECURE_ENTRY_POINTS: [&str; 5] =
    ["https", "secure", "web-secure", "web-secured", "websecure"];

/// The settings that apply across services.
pub(super) struct Traefik<'a> {
    /// Traefik's static configuration, keyed like its variables: `entrypoints_web_address`.
    options: BTreeMap<String, &'a str>,
    /// The middlewares of entry points, by entry point.
    entry_middlewares: BTreeMap<String, &'a str>,
    middlewares: Middlewares<'a>,
}

/// The route for one alternative of a router's rule.
struct Candidate<'a> {
    route: StarterRoute<'a>,
    has_tls: bool,
    redirects_to_https: bool,
}

impl<'a> Traefik<'a> {
    pub(super) fn new(services: &[StarterService<'a>], logins: &mut LoginSecrets<'_>) -> Self {
        let options: BTreeMap<_, _> = services.iter().flat_map(options).collect();
        let entry_middlewares = options.iter().filter_map(|(key, names)| {
            let entry = key
                .strip_prefix("entrypoints_")?
                .strip_suffix("_http_middlewares")?;
            Some((entry.to_owned(), *names))
        });
        Self {
            entry_middlewares: entry_middlewares.collect(),
            options,
            middlewares: Middlewares::new(services, logins),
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
        if !is_true(enabled) {
            return Vec::new();
        }
        let mut ports = service.labels_below("traefik.http.services.");
        let port = ports.find(|(key, _)| key.ends_with(".loadbalancer.server.port"));
        let port = port
            .and_then(|(_, port)| last_number(port.text))
            .unwrap_or(service.default_port);
        let (mut routes, mut candidates) = (Vec::new(), Vec::new());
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
            let Some(router) = owner.strip_prefix("http.routers.") else {
                let reason = format!("`traefik.{key:.100}` is not the rule of an HTTP router");
                routes.push(
                    StarterRoute::new(service.name, "", port)
                        .withhold(Withheld::Unsupported(reason)),
                );
                continue;
            };
            candidates.extend(self.router(service, router, rule.text, port));
        }
        // Of two routers with the same rule, the first one becomes the route.
        candidates.sort_by_key(|it| (!it.has_tls, it.redirects_to_https));
        let (redirects, others): (Vec<_>, Vec<_>) =
            candidates.into_iter().partition(Candidate::only_redirects);
        routes.extend(others.into_iter().map(|it| it.route));
        // A router that redirects to HTTPS serves nothing if another one has the domain.
        let served: BTreeSet<_> = routes.iter().map(|route| route.domain.clone()).collect();
        let redirects = redirects.into_iter().map(|it| it.route);
        routes.extend(redirects.filter(|it| it.domain.is_some() && !served.contains(&it.domain)));
        routes
    }

    fn router(
        &self,
        service: &StarterService<'a>,
        name: &str,
        rule: &str,
        port: u16,
    ) -> Vec<Candidate<'a>> {
        let setting = |key: &str| service.label(&format!("traefik.http.routers.{name}.{key}"));
        let entry_points: Vec<String> = names(setting("entrypoints"))
            .map(str::to_ascii_lowercase)
            .collect();
        let inherited = self.entry_middlewares.iter();
        let inherited =
            inherited.filter(|(entry, _)| entry_points.is_empty() || entry_points.contains(entry));
        let inherited = inherited.flat_map(|(_, middlewares)| names(Some(middlewares)));
        let middlewares = inherited.chain(names(setting("middlewares")));
        let (steps, unexpanded) = self.middlewares.expand(middlewares.collect());
        // A container can have several ports, each a Traefik service with its own router.
        let target = local_name(setting("service").unwrap_or(name));
        let own = service.label(&format!(
            "traefik.http.services.{target}.loadbalancer.server.port"
        ));
        let port = own.and_then(last_number).unwrap_or(port);
        let mut last = sticky(service, setting("service").map(local_name));
        last.extend(unexpanded);
        if target.contains('@') {
            let reason = format!("its router points to `{target:.100}`");
            last.push(ProxySetting::Unconvertible(reason));
        }
        let withheld = if setting("tls.options").is_some_and(|options| options != "default") {
            let reason = "its TLS options may require client certificates";
            Some(Withheld::Protected(reason.to_owned()))
        } else if entry_points.iter().any(|entry| self.is_public(entry)) {
            None
        } else {
            let reason = |entry| format!("entry point `{entry:.100}` may be private");
            entry_points.first().map(reason).map(Withheld::Unsupported)
        };
        let priority = setting("priority").and_then(|it| it.parse().ok());
        let priority = priority.filter(|priority| *priority != 0);
        let tls = format!("traefik.http.routers.{name}.tls");
        let has_tls = service.labels_below(&tls).any(|(_, it)| it.text != "false")
            || entry_points.iter().any(|entry| self.is_secure(entry));
        let candidates = rule::parse(rule).into_iter().map(|alternative| {
            let prefix = alternative.prefix.unwrap_or_default();
            let unsupported = alternative.unsupported.map(|condition| {
                Withheld::Unsupported(format!("routes cannot match {condition:.100}"))
            });
            let route = StarterRoute {
                priority: priority.unwrap_or(rule.len().try_into().unwrap_or(i64::MAX)),
                ..StarterRoute::new(service.name, &alternative.domain(), port).below(prefix)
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

    fn is_secure(&self, entry_point: &str) -> bool {
        let address = self
            .options
            .get(&format!("entrypoints_{entry_point}_address"));
        address.is_some_and(|address| address.ends_with(":443"))
            || SECURE_ENTRY_POINTS.contains(&entry_point)
    }

    fn is_public(&self, entry_point: &str) -> bool {
        let is_usual =
            PLAIN_ENTRY_POINTS.contains(&entry_point) || SECURE_ENTRY_POINTS.contains(&entry_point);
        match self
            .options
            .get(&format!("entrypoints_{entry_point}_address"))
        {
            Some(address) => {
                let address = address
                    .trim_start_matches("0.0.0.0")
                    .trim_end_matches("/tcp");
                matches!(address, ":80" | ":443") || address.starts_with(':') && is_usual
            }
            None => is_usual,
        }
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

/// Returns the settings for the sticky cookie of the named Traefik service, or of the only one.
fn sticky(service: &StarterService<'_>, target: Option<&str>) -> Vec<ProxySetting> {
    let labels = service.labels_below("traefik.http.services.");
    let options = labels.filter_map(|(key, label)| {
        let (name, option) = key.split_once(".loadbalancer.sticky")?;
        let is_target = target.is_none_or(|target| target.eq_ignore_ascii_case(name));
        (is_target && label.text != "false").then_some(option)
    });
    let settings = options.take(8).flat_map(|option| {
        let is_switch = matches!(option, "" | ".cookie");
        let dropped = (!is_switch).then(|| ProxySetting::dropped(&format!("sticky{option}")));
        [ProxySetting::key("sticky", &json!(true)), dropped]
    });
    settings.flatten().collect()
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
