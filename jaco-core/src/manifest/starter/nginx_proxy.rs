//! Turns the variables for nginx-proxy into routes.

use serde_json::json;

use super::keys::{ProxySetting, RESPONSE_HEADERS};
use super::route::{StarterRoute, Withheld};
use super::service::{StarterService, last_number};
use crate::manifest::merge::volume_target;

/// The clients that `NETWORK_ACCESS=internal` admits, unless `network_internal.conf` is replaced.
const INTERNAL: [&str; 5] = [
    "127.0.0.0/8",
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "fc00::/7",
];

/// The settings that apply across services.
pub(super) struct NginxProxy<'a> {
    /// Set if a service mounts the directory with per-host passwords.
    has_passwords: bool,
    /// Set if a service mounts its own list of internal networks.
    has_own_networks: bool,
    /// The default for `HSTS`, from the variables of the proxy.
    hsts: Option<&'a str>,
}

impl<'a> NginxProxy<'a> {
    pub(super) fn new(services: &[StarterService<'a>]) -> Self {
        let is_mounted = |path: &str| {
            let volumes = services.iter().flat_map(|it| it.node.items("volumes"));
            let mut targets = volumes.filter_map(volume_target);
            targets.any(|target| target.starts_with(path))
        };
        let mut proxies = services.iter().filter(|it| it.runs("nginx-proxy"));
        Self {
            has_passwords: is_mounted("/etc/nginx/htpasswd"),
            has_own_networks: is_mounted("/etc/nginx/network_internal.conf"),
            hsts: proxies.find_map(|proxy| proxy.environment.get("HSTS").copied()),
        }
    }

    pub(super) fn routes(&self, service: &StarterService<'a>) -> Vec<StarterRoute<'a>> {
        let variable = |name| service.environment.get(name).copied().unwrap_or_default();
        let port = last_number(variable("VIRTUAL_PORT")).unwrap_or(service.default_port);
        let withheld = (!matches!(variable("VIRTUAL_DEST"), "" | "/"))
            .then(|| Withheld::Unsupported("routes cannot prepend VIRTUAL_DEST".to_owned()));
        let settings = self.settings(service);
        let hosts = variable("VIRTUAL_HOST").split(',').map(str::trim);
        let routes = hosts.filter(|host| !host.is_empty()).map(|host| {
            let route = StarterRoute {
                strip_path: variable("VIRTUAL_DEST") == "/",
                ..StarterRoute::new(service.name, host, port)
                    .below(variable("VIRTUAL_PATH"))
                    .withhold(withheld.clone())
            };
            settings.iter().fold(route, StarterRoute::with)
        });
        routes.collect()
    }

    fn settings(&self, service: &StarterService<'a>) -> Vec<ProxySetting> {
        let variable = |name| service.environment.get(name).copied();
        let mut settings = Vec::new();
        if variable("NETWORK_ACCESS") == Some("internal") {
            let allow =
                ProxySetting::key("allow", &json!(INTERNAL)).filter(|_| !self.has_own_networks);
            let reason = "network_internal.conf lists the addresses that may reach it";
            settings.push(allow.unwrap_or_else(|| ProxySetting::Unconvertible(reason.to_owned())));
        }
        if self.has_passwords {
            let reason = "/etc/nginx/htpasswd may hold a password for it";
            settings.push(ProxySetting::Unconvertible(reason.to_owned()));
        }
        let hsts = variable("HSTS").or(self.hsts);
        if let Some(value) = hsts.filter(|value| !matches!(*value, "" | "off")) {
            let header = ProxySetting::header(RESPONSE_HEADERS, "Strict-Transport-Security", value);
            settings.push(header.unwrap_or_else(|| ProxySetting::dropped("HSTS")));
        }
        for (name, default) in [("HTTPS_METHOD", "redirect"), ("VIRTUAL_PROTO", "http")] {
            let value = variable(name).filter(|value| *value != default);
            settings.extend(value.map(|value| ProxySetting::dropped(&format!("{name}={value}"))));
        }
        settings
    }
}
