//! Decodes `jaco.yaml`, the cluster settings for a compose file. Unknown keys are rejected. See
//! `docs/reference/jaco.yaml.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::blob_source::{BindKind, ContentSource};
use super::bounds::{MAX_REPLICAS, MAX_ROUTES, MAX_SERVICES, is_name};
use super::extras::{ImageUpdatePolicy, RolloutSettings};
use super::image_update_key;
use super::paths::without_slash;
use super::preview_key::{self, PreviewKey};
use super::read::schedule::with_timeout;
use super::read::{
    Fields, View, boolean, choice, count, integer, list, located, map, non_empty, port, string,
};
use super::route_access;
use super::route_entry::RouteEntry;
use super::route_keys;
use super::route_rules::{OnDemand, RouteRules};
use super::schedule::Schedule;
use super::variable_sources;
use super::volume_keys::{VolumeSettings, at_least, command};
use super::yaml::scalar::parse_bool;
use super::yaml::{At, YamlNode};
use crate::values::id::{ANY_DOMAIN, DeploymentName, MAX_DEPLOYMENT_NAME, is_address, is_domain};

pub(crate) use super::read::Located;

/// A decoded `jaco.yaml`, before the rules that involve the compose file have run.
#[derive(Default)]
pub(crate) struct Jaco {
    pub(crate) deployment: String,
    /// False if the file sets `acme: off`.
    pub(crate) acme: bool,
    pub(crate) acme_email: Option<String>,
    pub(crate) routes: Vec<RouteEntry>,
    pub(crate) overrides: Vec<Override>,
    pub(crate) volumes: VolumeSettings,
    pub(crate) previews: Option<PreviewKey>,
}

/// One entry of `services`.
pub(crate) struct Override {
    pub(crate) service: Located<String>,
    pub(crate) replicas: Option<Located<u32>>,
    pub(crate) placement: Option<Located<PlacementValue>>,
    pub(crate) hosts: Option<Located<Vec<String>>>,
    pub(crate) networks: Option<Vec<Located<String>>>,
    pub(crate) schedule: Option<Located<Schedule>>,
    /// Equivalent to the label that privileged services require.
    pub(crate) allow_privileged: bool,
    /// Mount paths of anonymous volumes that do not need to be kept.
    pub(crate) disposable: BTreeSet<String>,
    pub(crate) group: Option<String>,
    /// True for `volumes: shared`, false for `volumes: per-node`.
    pub(crate) shares_volumes: Option<Located<bool>>,
    pub(crate) verify: Option<Located<Vec<String>>>,
    pub(crate) hook_timeout: Option<Duration>,
    pub(crate) rollout: Option<Located<RolloutSettings>>,
    pub(crate) update: Option<Located<ImageUpdatePolicy>>,
}

/// The values of `placement`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlacementValue {
    Spread,
    Pack,
    Hosts,
    Global,
}

const PLACEMENTS: &[(&str, PlacementValue)] = &[
    ("spread", PlacementValue::Spread),
    ("pack", PlacementValue::Pack),
    ("hosts", PlacementValue::Hosts),
    ("global", PlacementValue::Global),
];

const VOLUME_SHARING: &[(&str, bool)] = &[("shared", true), ("per-node", false)];

const BINDS: &[(&str, BindKind)] = &[("config", BindKind::Config), ("data", BindKind::Data)];

/// An entry in a service's `binds`, which sets the kind of one path.
pub(crate) struct BindChoice {
    pub(crate) bind: String,
    pub(crate) kind: BindKind,
    pub(crate) at: At,
}

/// Returns all valid `binds` entries. Invalid ones are skipped here and reported by decoding.
pub(crate) fn binds(document: &YamlNode) -> Vec<BindChoice> {
    let services = document.get("services").and_then(YamlNode::as_sequence);
    let binds = services.into_iter().flatten();
    let binds = binds.filter_map(|service| service.get("binds")?.as_mapping());
    let choices = binds.flat_map(|binds| &binds.entries).filter_map(|entry| {
        let word = entry.value.as_text()?;
        let (_, kind) = BINDS.iter().find(|(name, _)| *name == word)?;
        Some(BindChoice {
            bind: entry.key.clone(),
            kind: *kind,
            at: entry.key_at,
        })
    });
    choices.collect()
}

/// Decodes a `jaco.yaml` document.
pub(crate) fn jaco(view: View<'_>, contents: &dyn ContentSource) -> Option<Jaco> {
    let mut fields = view.fields()?;
    let jaco = Jaco {
        deployment: fields
            .require("deployment", deployment_name)
            .unwrap_or_default(),
        acme: fields.take("acme", boolean).unwrap_or(true),
        acme_email: fields.take("acme_email", email),
        routes: fields.take_or_default("routes", |it| {
            let mut routes = list(|it| route(it, contents))(it.at_most(MAX_ROUTES)?)?;
            share_on_demand(&mut routes);
            route_access::inherit(&mut routes);
            Some(routes)
        }),
        overrides: fields.take_or_default("services", services),
        volumes: VolumeSettings::decode(&mut fields),
        previews: fields.take("previews", preview_key::decode),
    };
    // Only the client uses these.
    fields.take("environment", variable_sources::sources);
    fields.take("folder", string);
    fields.close_without_extensions();
    Some(jaco)
}

fn services(view: View<'_>) -> Option<Vec<Override>> {
    list(service)(view.at_most(MAX_SERVICES)?)
}

pub(super) fn deployment_name(view: View<'_>) -> Option<String> {
    let name = string(view)?;
    let typed = DeploymentName::new(&name);
    if typed.is_ordinary() || view.findings.accepts_previews.get() && typed.check_preview().is_ok()
    {
        return Some(name);
    }
    view.invalid(format!(
        "deployment name {name:?} must be a DNS label of at most {MAX_DEPLOYMENT_NAME} \
         characters: lower-case letters, digits and inner hyphens"
    ))
}

fn email(view: View<'_>) -> Option<String> {
    let text = string(view)?;
    let sides = text.split_once('@');
    let valid = sides.is_some_and(|(user, host)| !user.is_empty() && host.contains('.'))
        && !text.contains(char::is_whitespace);
    if valid {
        Some(text)
    } else {
        view.expected("an email address")
    }
}

fn route(view: View<'_>, contents: &dyn ContentSource) -> Option<RouteEntry> {
    let mut fields = view.fields()?;
    let domain = fields.require("domain", domain_pattern);
    let is_redirect = view.node.get("redirect").is_some();
    let (service, port) = if is_redirect {
        reject_forwarding_keys(&mut fields);
        (None, Some(0))
    } else {
        let service = fields.require("service", located(non_empty));
        (service, fields.require("port", port))
    };
    let tls = fields.take("tls", tls);
    let path = fields.take_or_default("path", route_path);
    let strip_path = fields.take_or_default("strip_path", boolean);
    let response_timeout = fields.take("response_timeout", route_keys::timeout);
    let aliases = fields.take_or_default("aliases", |it| aliases(it, domain.as_deref()?));
    let rules = route_keys::rules(&mut fields, port.unwrap_or_default(), contents);
    let is_public = fields.take("public", boolean);
    let other_services = other_services(&fields, &rules);
    fields.close_without_extensions();
    Some(RouteEntry {
        domain: domain?,
        tls,
        service: if is_redirect { None } else { Some(service?) },
        port: port?,
        path,
        strip_path,
        response_timeout,
        aliases,
        rules,
        is_public,
        inherits: false,
        other_services,
        entry: located(|_| Some(()))(view)?,
    })
}

/// Extends `on_demand` to all routes of its domain, and sets the defaults of `tls` that depend on
/// it. Without certificates on demand, no certificate covers the catch-all domain.
fn share_on_demand(routes: &mut [RouteEntry]) {
    let declared =
        |route: &RouteEntry| Some((route.domain.clone(), route.rules.on_demand.clone()?));
    let by_domain: BTreeMap<String, OnDemand> = routes.iter().rev().filter_map(declared).collect();
    for route in routes {
        if let Some(on_demand) = by_domain.get(&route.domain) {
            (route.rules.on_demand).get_or_insert_with(|| on_demand.clone());
            route.tls.get_or_insert(true);
        } else if route.domain == ANY_DOMAIN {
            route.tls.get_or_insert(false);
        }
    }
}

/// The keys of a route that have no meaning without a service.
const FORWARDING_KEYS: [&str; 12] = [
    "service",
    "port",
    "strip_path",
    "response_timeout",
    "idle_timeout",
    "forward_auth",
    "request_headers",
    "max_body",
    "sticky",
    "canary",
    "upstream_tls",
    "prefix_redirects",
];

fn reject_forwarding_keys(fields: &mut Fields<'_>) {
    for key in FORWARDING_KEYS {
        fields.take(key, |view| {
            view.invalid::<()>(format!("a route with redirect cannot have {key}"))
        });
    }
}

/// Returns the services that a route's rules name, with the locations of their keys.
fn other_services(fields: &Fields<'_>, rules: &RouteRules) -> Vec<Located<String>> {
    let canary = rules
        .canary
        .iter()
        .map(|it| ("canary", it.service.as_str()));
    let auth = rules.forward_auth.iter().filter(|it| it.port.is_some());
    let named = canary.chain(auth.map(|it| ("forward_auth", it.host.as_str())));
    let asked = rules.on_demand.iter();
    let named = named.chain(asked.map(|it| ("on_demand", it.service.as_str())));
    let locate = |(key, service): (&str, &str)| Located {
        value: service.to_owned(),
        at: fields.at(key),
        path: format!("{}.{key}", fields.view.path),
    };
    named.map(locate).collect()
}

/// Decodes the names that redirect to `main`. A single label such as `www` means `www.<main>`.
fn aliases(view: View<'_>, main: &str) -> Option<Vec<Located<String>>> {
    if main.starts_with('*') {
        return view.invalid(format!(
            "domain {main:?} is a pattern, so aliases cannot redirect to it"
        ));
    }
    let alias = located(|view| {
        let below = format!("{}.{main}", string(view)?.to_ascii_lowercase());
        let is_label = view.node.as_text().is_some_and(|it| !it.contains('.'));
        if is_label && is_domain(&below) && !is_address(main) {
            Some(below)
        } else {
            domain(view)
        }
    });
    match view.node.as_sequence() {
        Some(_) => list(alias)(view.at_most(route_keys::MAX_ENTRIES)?),
        None => Some(vec![alias(view)?]),
    }
}

/// Decodes a domain, an IPv4 address, a wildcard such as `*.example.com`, or `*`.
fn domain_pattern(view: View<'_>) -> Option<String> {
    let text = string(view)?.to_ascii_lowercase();
    let name = text.strip_suffix('.').unwrap_or(&text);
    if name == ANY_DOMAIN || name.strip_prefix("*.").is_some_and(is_domain) || is_address(name) {
        return Some(name.to_owned());
    }
    domain(view)
}

/// Decodes `auto` or `off`. YAML 1.1 tools may rewrite `off` as a boolean.
fn tls(view: View<'_>) -> Option<bool> {
    let text = view.node.as_text();
    match text {
        Some("auto") => Some(true),
        Some(text) if parse_bool(text) == Some(false) => Some(false),
        _ => view.expected("auto or off"),
    }
}

/// Decodes a domain, converting it to lower case and removing a trailing dot.
fn domain(view: View<'_>) -> Option<String> {
    let text = string(view)?;
    let name = text.strip_suffix('.').unwrap_or(&text);
    if is_domain(name) {
        return Some(name.to_ascii_lowercase());
    }
    view.invalid(format!(
        "domain {text:?} must be a fully qualified domain name"
    ))
}

/// Decodes an absolute path prefix, normalizing `/api/` and `/api/*` to `/api`. An empty prefix
/// matches everything.
fn route_path(view: View<'_>) -> Option<String> {
    let text = string(view)?;
    let is_invalid = |c: char| c.is_whitespace() || c.is_control() || matches!(c, '?' | '#');
    if !(text.is_empty() || text.starts_with('/')) || text.contains(is_invalid) {
        return view.invalid(format!(
            "path {text:?} must be empty, or start with / and contain no query or whitespace"
        ));
    }
    let prefix = text.strip_suffix("/*").unwrap_or(&text);

    // It would match no request, so the rules of its route would protect nothing.
    if prefix.contains('*') || prefix.contains("${") {
        view.invalid_unless_stored(format!(
            "path {text:?} is a literal prefix, without patterns or variables; write one such as \
             /admin, which covers everything below it"
        ));
    }
    Some(prefix.trim_end_matches('/').to_owned())
}

/// Decodes a replica count of at most [`MAX_REPLICAS`].
pub(crate) fn replicas(view: View<'_>) -> Option<u32> {
    let count = count(view)?;
    if count <= MAX_REPLICAS {
        return Some(count);
    }
    view.invalid(format!(
        "{count} replicas; at most {MAX_REPLICAS} are allowed"
    ))
}

/// The former spelling of the key `name`, from early releases of the Go version.
const OLD_NAME_KEY: &str = "compose_service";

fn service(view: View<'_>) -> Option<Override> {
    let mut fields = view.fields()?;
    let service = match view.node.get(OLD_NAME_KEY) {
        None => fields.require("name", located(non_empty)),
        Some(_) => fields.take(OLD_NAME_KEY, |old| {
            old.invalid(format!("{OLD_NAME_KEY} is now called name"))
        }),
    };
    let entry = Override {
        replicas: fields.take("replicas", located(replicas)),
        placement: fields.take("placement", located(choice(PLACEMENTS))),
        hosts: fields.take("hosts", located(list(non_empty))),
        networks: fields.take("networks", list(located(non_empty))),
        schedule: fields.take(
            "schedule",
            located(|view| {
                with_timeout(view, |fields| {
                    fields.take("timeout", at_least(Duration::from_secs(1)))
                })
            }),
        ),
        allow_privileged: fields.take_or_default("allow_privileged", boolean),
        disposable: fields
            .take_or_default("disposable", list(container_path))
            .into_iter()
            .collect(),
        group: fields.take("group", group_name),
        verify: fields.take("verify", located(command)),
        hook_timeout: fields.take("hook_timeout", at_least(Duration::from_secs(1))),
        rollout: fields.take("rollout", located(rollout)),
        update: fields.take("update", located(image_update_key::decode)),
        shares_volumes: fields.take("volumes", located(choice(VOLUME_SHARING))),
        service: service?,
    };
    // `assemble` decodes this in place of the compose file's `ports`.
    fields.take("ports", |_| Some(()));
    // Only validated here. The client applies it in `resolve`, where the files are available.
    fields.take("binds", map(choice(BINDS)));
    fields.close_without_extensions();
    Some(entry)
}

fn rollout(view: View<'_>) -> Option<RolloutSettings> {
    let mut fields = view.fields()?;
    let percent = fields.take("canary", integer(1, 99));
    let settings = RolloutSettings {
        canary: percent.and_then(|percent| u8::try_from(percent).ok()),
        promote_after: fields.take("for", |time| match view.node.get("canary") {
            Some(_) => at_least(Duration::from_secs(1))(time),
            None => time.invalid("`for` requires a share, such as `canary: 10`"),
        }),
        ignores_responses: fields.take("judge", boolean) == Some(false),
    };
    fields.close_without_extensions();

    Some(settings)
}

fn group_name(view: View<'_>) -> Option<String> {
    let name = Some(string(view)?).filter(|name| is_name(name));
    name.or_else(|| view.expected("1 to 63 letters, digits, `.`, `_` or `-`"))
}

/// Decodes an absolute path in a container, normalized like a mount target.
fn container_path(view: View<'_>) -> Option<String> {
    let path = string(view)?;
    if path.starts_with('/') {
        Some(without_slash(&path))
    } else {
        view.invalid(format!(
            "{path:?} must be an absolute path in the container"
        ))
    }
}
