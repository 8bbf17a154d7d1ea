//! Turns the variables for nginx-proxy into routes.

use serde_json::json;

use super::keys::{ProxySetting, RESPONSE_HEADERS};
use super::proxy::{Proxies, ProxyContainer, ProxyKind, ProxyMount};
use super::route::{StarterRoute, Withheld};
use super::service::{StarterService, last_number};
use crate::values::id::is_domain;

/// The clients that `NETWORK_ACCESS=internal` admits, unless `network_internal.conf` is replaced.
const INTERNAL: [&str; 5] = [
    "127.0.0.0/8",
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "fc00::/7",
];

/// The directories of the proxy whose files restrict nothing, or are checked for each route.
const KNOWN_MOUNTS: [&str; 8] = [
    "/etc/localtime",
    "/etc/nginx/dhparam",
    "/etc/nginx/htpasswd",
    "/etc/nginx/network_internal.conf",
    "/etc/timezone",
    "/tmp/docker.sock",
    "/usr/share/nginx/html",
    "/var/log",
];
/// The directories that a companion fills with certificates and challenges.
const COMPANION_MOUNTS: [&str; 2] = ["/etc/nginx/certs", "/etc/nginx/vhost.d"];

/// The prefixes of the proxy's variables that restrict nothing, or are converted.
const KNOWN_VARIABLES: [&str; 16] = [
    "ACME_",
    "DEBUG",
    "DEFAULT_",
    "DHPARAM_",
    "DISABLE_ACCESS_LOGS",
    "DOCKER_",
    "ENABLE_HTTP",
    "ENABLE_IPV6",
    "HSTS",
    "HTTPS_",
    "HTTP_PORT",
    "LOG_",
    "RESOLVERS",
    "SSL_POLICY",
    "TRUST_",
    "TZ",
];

const LABELS: &str = "com.github.nginx-proxy.nginx-proxy.";
/// The labels below [`LABELS`] that restrict nothing.
const KNOWN_LABELS: [&str; 6] = [
    "http2.enable",
    "http3.enable",
    "keepalive",
    "loadbalance",
    "non-get-redirect",
    "trust-default-cert",
];

/// The settings that apply across services.
pub(super) struct NginxProxy<'a> {
    /// The reason why no route can be trusted.
    obstacle: Option<String>,
    /// Set if a service mounts the directory with per-host passwords.
    has_passwords: bool,
    /// Set if a service mounts its own list of internal networks.
    has_own_networks: bool,
    /// The default for `HSTS`, from the variables of the proxy.
    hsts: Option<&'a str>,
}

impl<'a> NginxProxy<'a> {
    pub(super) fn new(proxies: &Proxies<'a>) -> Self {
        let found = proxies.find(ProxyKind::NginxProxy);
        let proxy = found.clone().ok().flatten();

        Self {
            obstacle: found.err().or_else(|| check(proxy?, proxies).err()),
            has_passwords: proxies.is_mounted("/etc/nginx/htpasswd"),
            has_own_networks: proxies.is_mounted("/etc/nginx/network_internal.conf"),
            hsts: proxy.and_then(|proxy| proxy.service.environment.get("HSTS").copied()),
        }
    }

    pub(super) fn routes(&self, service: &StarterService<'a>) -> Vec<StarterRoute<'a>> {
        let variable = |name| service.environment.get(name).copied().unwrap_or_default();
        if !variable("VIRTUAL_HOST_MULTIPORTS").is_empty() {
            return multiport_routes(service, variable("VIRTUAL_HOST_MULTIPORTS"));
        }

        let port = last_number(variable("VIRTUAL_PORT"));
        let withheld = (!matches!(variable("VIRTUAL_DEST"), "" | "/"))
            .then(|| Withheld::Unsupported("routes cannot prepend VIRTUAL_DEST".to_owned()));
        let settings = self.settings(service);
        let hosts = variable("VIRTUAL_HOST").split(',').map(str::trim);
        let routes = hosts.filter(|host| !host.is_empty()).map(|host| {
            let route = StarterRoute {
                strip_path: variable("VIRTUAL_DEST") == "/",
                ..StarterRoute::to(service, host, port)
                    .below(variable("VIRTUAL_PATH"))
                    .withhold(withheld.clone())
            };
            settings.iter().fold(route, StarterRoute::with)
        });
        routes.collect()
    }

    fn settings(&self, service: &StarterService<'a>) -> Vec<ProxySetting> {
        let variable = |name| service.environment.get(name).copied();
        let mut settings = Vec::from_iter(self.obstacle.clone().map(ProxySetting::Unconvertible));
        if variable("NETWORK_ACCESS") == Some("internal") {
            let allow =
                ProxySetting::key("allow", &json!(INTERNAL)).filter(|_| !self.has_own_networks);
            let reason = "network_internal.conf lists the addresses that may reach it";
            settings.push(allow.unwrap_or_else(|| ProxySetting::Unconvertible(reason.to_owned())));
        } else if let Some(value) = variable("NETWORK_ACCESS").filter(|value| *value != "external")
        {
            let reason = format!("NETWORK_ACCESS is `{value:.100}`, which may restrict access");
            settings.push(ProxySetting::Unconvertible(reason));
        }
        if self.has_passwords {
            let reason = "/etc/nginx/htpasswd may hold a password for it";
            settings.push(ProxySetting::Unconvertible(reason.to_owned()));
        }
        let labels = service
            .labels
            .keys()
            .filter_map(|key| key.strip_prefix(LABELS));
        settings.extend(
            labels
                .filter(|name| !KNOWN_LABELS.contains(name))
                .map(|name| {
                    ProxySetting::Unconvertible(format!(
                        "the label `{name:.100}` may restrict access"
                    ))
                }),
        );

        let hsts = variable("HSTS").or(self.hsts);
        if let Some(value) = hsts.filter(|value| !matches!(*value, "" | "off")) {
            let header = ProxySetting::header(RESPONSE_HEADERS, "Strict-Transport-Security", value);
            settings.push(header.unwrap_or_else(|| ProxySetting::dropped("HSTS")));
        }
        let method = variable("HTTPS_METHOD").filter(|method| *method != "redirect");
        settings
            .extend(method.map(|value| ProxySetting::dropped(&format!("HTTPS_METHOD={value}"))));

        match variable("VIRTUAL_PROTO").unwrap_or_default() {
            "" | "http" | "grpc" => {}
            "https" => settings.push(ProxySetting::upstream_tls()),
            other => settings.push(ProxySetting::Unconvertible(format!(
                "the ingress cannot speak {other:.30} to a service"
            ))),
        }
        for (name, usual) in [("EXTERNAL_HTTP_PORT", "80"), ("EXTERNAL_HTTPS_PORT", "443")] {
            if variable(name).is_some_and(|port| port != usual) {
                let reason = format!("{name} moves it to a port that may be private");
                settings.push(ProxySetting::Unconvertible(reason));
            }
        }
        settings
    }
}

/// Checks that the proxy is public, and has no file or variable that could restrict a site.
fn check(proxy: ProxyContainer<'_>, proxies: &Proxies<'_>) -> Result<(), String> {
    let port = |name: &str| last_number(proxy.service.environment.get(name)?);
    proxy.check_public(
        port("HTTP_PORT").unwrap_or(80),
        port("HTTPS_PORT").unwrap_or(443),
    )?;

    let is_known = |ProxyMount { target, volume }: &ProxyMount<'_>| {
        let is_key_pair =
            target.ends_with(".key") || target.ends_with(".crt") && !target.ends_with("ca.crt");
        let is_generated = COMPANION_MOUNTS.contains(&target.as_str())
            && volume.is_some_and(|volume| proxies.is_shared(proxy, volume));

        is_key_pair || is_generated || KNOWN_MOUNTS.iter().any(|known| target.starts_with(known))
    };
    let mount = proxy.mounts().into_iter().find(|mount| !is_known(mount));
    let mut variables = proxy.service.environment.keys().copied();
    let variable =
        variables.find(|name| !KNOWN_VARIABLES.iter().any(|known| name.starts_with(known)));

    match mount.map(|mount| mount.target).or(proxy
        .service
        .command()
        .next()
        .or(variable)
        .map(str::to_owned))
    {
        Some(unknown) => Err(proxy.unknown(&unknown)),
        None => Ok(()),
    }
}

/// Returns a withheld route for each host in `VIRTUAL_HOST_MULTIPORTS`, which replaces the other
/// variables.
fn multiport_routes<'a>(service: &StarterService<'a>, text: &str) -> Vec<StarterRoute<'a>> {
    let words = text.split(|c: char| c.is_whitespace() || ":{},\"'".contains(c));
    let mut hosts: Vec<&str> = words.filter(|word| is_domain(word)).collect();
    if hosts.is_empty() {
        hosts.push("");
    }

    let reason = "write its paths and ports from VIRTUAL_HOST_MULTIPORTS by hand";
    let withheld = |host: &str| {
        StarterRoute::to(service, host, None).withhold(Withheld::Protected(reason.to_owned()))
    };
    hosts.into_iter().map(withheld).collect()
}
