//! Traefik's own container: its options, and the entry points that clients can reach.

use std::collections::BTreeMap;

use super::values::{is_true, names};
use crate::starter::proxy::ProxyContainer;
use crate::starter::service::{StarterService, last_number};
use crate::yaml::YamlNode;

/// The usual names of the entry point on port 80.
const PLAIN_ENTRY_POINTS: [&str; 3] = ["http", "insecure", "web"];
/// The usual names of the entry point on port 443.
const SECURE_ENTRY_POINTS: [&str; 5] =
    ["https", "secure", "web-secure", "web-secured", "websecure"];

/// The groups of options that have no effect on who reaches a service.
const HARMLESS_GROUPS: [&str; 14] = [
    "accesslog",
    "api",
    "certificatesresolvers",
    "core",
    "experimental",
    "global",
    "hostresolver",
    "log",
    "metrics",
    "ocsp",
    "ping",
    "serverstransport",
    "tcpserverstransport",
    "tracing",
];
/// The other groups. A variable such as `TRAEFIK_PASSWORD` is in none, and Traefik ignores it.
const OTHER_GROUPS: [&str; 5] = ["configfile", "entrypoints", "hub", "providers", "spiffe"];

/// The options of the Docker and Swarm providers that are understood.
const PROVIDER_OPTIONS: [&str; 14] = [
    "",
    "allowemptyservices",
    "constraints",
    "defaultrule",
    "endpoint",
    "exposedbydefault",
    "httpclienttimeout",
    "network",
    "refreshseconds",
    "swarmmode",
    "swarmmoderefreshseconds",
    "tls",
    "usebindportip",
    "watch",
];
/// The options of an entry point that are understood, including those below them.
const ENTRY_POINT_OPTIONS: [&str; 21] = [
    "address",
    "allowacmebypass",
    "asdefault",
    "forwardedheaders",
    "http.encodedcharacters",
    "http.encodequerysemicolons",
    "http.maxheaderbytes",
    "http.middlewares",
    "http.redirections",
    "http.sanitizepath",
    "http.tls",
    "http.tls.certresolver",
    "http.tls.domains",
    "http.tls.options",
    "http2",
    "http3",
    "observability",
    "proxyprotocol",
    "reuseport",
    "transport",
    "udp",
];

/// The static configuration of Traefik, as far as the compose file shows it.
#[derive(Default)]
pub(super) struct TraefikInstance<'a> {
    /// `None` if Traefik runs outside the compose file. Its entry points are then judged by name.
    proxy: Option<ProxyContainer<'a>>,
    /// The values of each option, by its flag in lower case and without indexes.
    options: BTreeMap<String, Vec<&'a str>>,
}

impl<'a> TraefikInstance<'a> {
    pub(super) fn new(proxy: ProxyContainer<'a>) -> Self {
        // Traefik reads its variables only if it has no flags.
        let mut settings = flags(proxy.service);
        if settings.is_empty() {
            settings = variables(proxy.service);
        }

        let mut options: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (key, value) in settings {
            options.entry(key).or_default().push(value);
        }
        Self {
            proxy: Some(proxy),
            options,
        }
    }

    /// Returns the reason if Traefik has a file or an option that is not understood.
    pub(super) fn obstacle(&self) -> Option<String> {
        let proxy = self.proxy?;
        let unknown = self.options.keys().find(|key| !is_known(key)).cloned();
        if let Some(setting) = configuration_file(proxy).or(unknown) {
            return Some(proxy.unknown(&setting));
        }

        let reads_labels = ["providers.docker", "providers.swarm"]
            .iter()
            .any(|provider| {
                let is_present = self.options.keys().any(|key| key.starts_with(provider));
                is_present && self.option(provider).is_none_or(is_true)
            });
        (!reads_labels).then(|| proxy.reason("has no flag that makes it read labels"))
    }

    pub(super) fn is_known(&self) -> bool {
        self.proxy.is_some()
    }

    pub(super) fn is_enabled(&self, service: &StarterService<'_>) -> bool {
        let by_default = self.provider_option("exposedbydefault");
        service
            .label("traefik.enable")
            .or(by_default)
            .is_none_or(is_true)
    }

    /// Returns true if the service has labels for a swarm, and Traefik is not part of one.
    pub(super) fn ignores_labels_of(&self, service: &StarterService<'_>) -> bool {
        let is_in_swarm = self.provider_option("swarmmode").is_some_and(is_true)
            || self
                .options
                .keys()
                .any(|key| key.starts_with("providers.swarm"));

        self.is_known() && !is_in_swarm && service.has_deploy_label("traefik.")
    }

    /// Returns true if the service certainly meets the provider's constraints.
    pub(super) fn meets_constraints(&self, service: &StarterService<'_>) -> bool {
        let Some(constraint) = self.provider_option("constraints") else {
            return true;
        };

        let parts: Vec<&str> = constraint.split('`').map(str::trim).collect();
        matches!(parts[..], ["Label(", key, ",", value, ")"] if service.label(key) == Some(value))
    }

    /// Returns the entry points of a router that lists `listed`.
    pub(super) fn entry_points(&self, listed: Option<&str>) -> Vec<String> {
        let listed: Vec<String> = names(listed).map(str::to_ascii_lowercase).collect();
        if !listed.is_empty() {
            return listed;
        }

        let defined = self.defined_entry_points();
        let is_default =
            |entry: &&String| self.entry_option(entry, "asdefault").is_some_and(is_true);
        let defaults: Vec<String> = defined.iter().filter(is_default).cloned().collect();
        let choices = [defaults, defined]
            .into_iter()
            .find(|names| !names.is_empty());
        choices.unwrap_or_else(|| vec![PLAIN_ENTRY_POINTS[0].to_owned()])
    }

    /// Returns the middlewares that an entry point adds to its routers.
    pub(super) fn middlewares(&self, entry: &str) -> impl Iterator<Item = &'a str> {
        let lists = self
            .options
            .get(&format!("entrypoints.{entry}.http.middlewares"));
        lists
            .into_iter()
            .flatten()
            .flat_map(|list| names(Some(list)))
    }

    pub(super) fn may_require_certificates(&self, entry: &str) -> bool {
        let options = self.entry_option(entry, "http.tls.options");
        options.is_some_and(|options| options != "default")
    }

    /// Returns true if the routers of an entry point have TLS without asking for it.
    pub(super) fn has_tls(&self, entry: &str) -> bool {
        if self.is_known() {
            self.has_entry_option(entry, "http.tls")
        } else {
            SECURE_ENTRY_POINTS.contains(&entry)
        }
    }

    /// Returns true if every client reaches a router through this entry point.
    pub(super) fn is_public(&self, entry: &str, router_has_tls: bool) -> bool {
        let is_usual = PLAIN_ENTRY_POINTS.contains(&entry) || SECURE_ENTRY_POINTS.contains(&entry);
        let Some(proxy) = self.proxy else {
            return is_usual;
        };

        // Without any entry point, Traefik creates this one.
        let is_implicit = entry == PLAIN_ENTRY_POINTS[0] && self.defined_entry_points().is_empty();
        let address = self
            .entry_option(entry, "address")
            .or(is_implicit.then_some(":80"));
        let address = address.unwrap_or_default().trim_end_matches("/tcp");
        let port = [":", "0.0.0.0:", "[::]:"]
            .iter()
            .find_map(|any| address.strip_prefix(any));
        let port = port
            .filter(|port| !port.ends_with("/udp"))
            .and_then(last_number);

        let serves = match port.and_then(|port| proxy.public_port(port)) {
            None => false,
            Some(80) => !router_has_tls,
            Some(443) => true,
            Some(_) => is_usual && !(router_has_tls && PLAIN_ENTRY_POINTS.contains(&entry)),
        };
        serves && !self.has_entry_option(entry, "http.redirections")
    }

    fn defined_entry_points(&self) -> Vec<String> {
        let entries = self
            .options
            .keys()
            .filter_map(|key| key.strip_circumfix("entrypoints.", ".address"));
        entries
            .filter(|entry| !entry.contains('.'))
            .map(str::to_owned)
            .collect()
    }

    fn option(&self, key: &str) -> Option<&'a str> {
        self.options.get(key)?.last().copied()
    }

    fn provider_option(&self, name: &str) -> Option<&'a str> {
        let mut providers = ["docker", "swarm"].into_iter();
        providers.find_map(|provider| self.option(&format!("providers.{provider}.{name}")))
    }

    fn entry_option(&self, entry: &str, name: &str) -> Option<&'a str> {
        self.option(&format!("entrypoints.{entry}.{name}"))
    }

    /// Returns true if an entry point has the option `name`, or one below it.
    fn has_entry_option(&self, entry: &str, name: &str) -> bool {
        let prefix = format!("entrypoints.{entry}.{name}");
        let first = self.options.range(prefix.clone()..).next();

        first.is_some_and(|(key, _)| key.starts_with(&prefix))
            && self.option(&prefix) != Some("false")
    }
}

fn is_known(key: &str) -> bool {
    let mut parts = key.splitn(3, '.');
    let [group, name, option] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let is_in = |known: &[&str]| {
        known.iter().any(|known| match option.strip_prefix(known) {
            // `http.tls` does not cover its nested options, which have their own entries.
            Some(rest) if *known == "http.tls" => rest.is_empty(),
            Some(rest) => rest.is_empty() || rest.starts_with('.'),
            None => false,
        })
    };

    match (group, name) {
        ("providers", "docker" | "swarm") => is_in(&PROVIDER_OPTIONS),
        ("providers", "providersthrottleduration") => true,
        ("entrypoints", _) => is_in(&ENTRY_POINT_OPTIONS),
        _ => HARMLESS_GROUPS.contains(&group),
    }
}

/// Returns the target of a mount in which Traefik may find `traefik.yml`. That file replaces all
/// flags.
fn configuration_file(proxy: ProxyContainer<'_>) -> Option<String> {
    let service = proxy.service;
    let working_dir = service.node.get("working_dir").and_then(YamlNode::as_text);
    let homes = ["XDG_CONFIG_HOME", "HOME"].map(|name| service.environment.get(name).copied());
    let searched = [Some("/etc/traefik"), Some("/root/.config"), working_dir];
    let searched: Vec<&str> = searched.into_iter().chain(homes).flatten().collect();

    let mut targets = proxy.mounts().into_iter().map(|mount| mount.target);
    targets.find(|target| {
        let name = target.rsplit('/').next().unwrap_or_default();
        let contains =
            |directory: &&str| format!("{directory}/").starts_with(&format!("{target}/"));

        matches!(name, "traefik.yml" | "traefik.yaml" | "traefik.toml")
            || searched.iter().any(contains)
    })
}

/// Returns the flags of `command`. A value follows `=`, or is the next argument.
fn flags<'a>(service: &StarterService<'a>) -> Vec<(String, &'a str)> {
    let mut words = service
        .command()
        .skip_while(|word| *word == "traefik")
        .peekable();
    let mut flags = Vec::new();

    while let Some(word) = words.next() {
        let flag = word.trim_start_matches('-');
        let (key, value) = flag.split_once('=').unwrap_or_else(|| {
            let value = words.next_if(|next| !next.starts_with('-'));
            (flag, value.unwrap_or("true"))
        });
        flags.push((option_key(key, '.'), value.trim_matches(['"', '\''])));
    }
    flags
}

fn variables<'a>(service: &StarterService<'a>) -> Vec<(String, &'a str)> {
    let variables = service.environment.iter().filter_map(|(name, value)| {
        let key = option_key(name.strip_prefix("TRAEFIK_")?, '_');
        let group = key.split('.').next()?;

        (HARMLESS_GROUPS.contains(&group) || OTHER_GROUPS.contains(&group)).then_some((key, *value))
    });
    variables.collect()
}

/// Joins the parts of a name with dots, without indexes such as `[0]` or `_0`.
fn option_key(name: &str, separator: char) -> String {
    let parts = name
        .split(separator)
        .filter_map(|part| part.split('[').next());
    let parts = parts
        .enumerate()
        .filter(|(at, part)| *at < 2 || part.parse::<u32>().is_err());

    let parts: Vec<&str> = parts.map(|(_, part)| part).collect();
    parts.join(".").to_ascii_lowercase()
}
