//! Finds the container of a proxy, and reads what all proxies have: ports, flags and mounts.

use super::route::{StarterRoute, Withheld};
use super::service::StarterService;
use crate::compose::BINDING_OPTION;
use crate::compose::public_port;
use crate::merge::volume_source;
use crate::merge::volume_target;
use crate::yaml::{YamlNode, to_value};

/// The keys whose effect is not visible. The files are read only for a service whose profile is on.
const UNREAD_KEYS: [&str; 3] = ["env_file", "label_file", "volumes_from"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ProxyKind {
    Traefik,
    Caddy,
    NginxProxy,
}

/// All services of a compose file, whatever their profiles.
pub(super) struct Proxies<'a> {
    compose: &'a YamlNode,
    services: Vec<&'a StarterService<'a>>,
}

/// The container of a proxy.
#[derive(Clone, Copy)]
pub(super) struct ProxyContainer<'a> {
    compose: &'a YamlNode,
    pub(super) service: &'a StarterService<'a>,
}

/// A volume, config or secret in a container.
pub(super) struct ProxyMount<'a> {
    pub(super) target: String,
    /// The name of the volume, if Docker creates it empty.
    pub(super) volume: Option<&'a str>,
}

impl ProxyKind {
    /// Returns the last part of the name of the official image.
    fn image(self) -> &'static str {
        match self {
            Self::Traefik => "traefik",
            Self::Caddy => "caddy-docker-proxy",
            Self::NginxProxy => "nginx-proxy",
        }
    }

    pub(super) fn of(service: &StarterService<'_>) -> Option<Self> {
        let has_variable = |prefix: &str| {
            service
                .environment
                .keys()
                .any(|name| name.starts_with(prefix))
        };
        let has_flag = |prefix: &str| {
            let mut words = service.command();
            words.any(|word| word.to_ascii_lowercase().starts_with(prefix))
        };

        match service.image_name() {
            "traefik" => Some(Self::Traefik),
            "caddy-docker-proxy" => Some(Self::Caddy),
            "nginx-proxy" | "docker-gen" => Some(Self::NginxProxy),
            _ if has_flag("--providers.") || has_flag("--entrypoints.") => Some(Self::Traefik),
            _ if has_variable("TRAEFIK_PROVIDERS_") => Some(Self::Traefik),
            _ if has_variable("CADDY_INGRESS_") || has_variable("CADDY_DOCKER_") => {
                Some(Self::Caddy)
            }
            _ => match service.name {
                "traefik" => Some(Self::Traefik),
                "nginx-proxy" => Some(Self::NginxProxy),
                _ => None,
            },
        }
    }
}

impl<'a> Proxies<'a> {
    pub(super) fn new(compose: &'a YamlNode, services: Vec<&'a StarterService<'a>>) -> Self {
        Self { compose, services }
    }

    /// Returns the proxy of this kind, or `None` if it runs outside the compose file.
    ///
    /// # Errors
    ///
    /// Returns the reason if it is not certain which container is the proxy, or what that runs.
    pub(super) fn find(&self, kind: ProxyKind) -> Result<Option<ProxyContainer<'a>>, String> {
        let mut found = self.of_kind(Some(kind));
        let Some(proxy) = found.next() else {
            return match self
                .of_kind(None)
                .find(|container| container.may_be_proxy())
            {
                Some(unknown) => Err(unknown.reason("may be the proxy, but its image is unknown")),
                None => Ok(None),
            };
        };

        let has = |key: &str| proxy.service.node.get(key).is_some();
        if let Some(second) = found.next() {
            Err(second.reason("is a second proxy, and either may serve this route"))
        } else if has("build") || has("entrypoint") || proxy.service.image_name() != kind.image() {
            Err(proxy.reason("is not the official image as it is, and may have other settings"))
        } else if let Some(key) = UNREAD_KEYS.into_iter().find(|key| has(key)) {
            Err(proxy.reason(&format!("has {key}, which may bring other settings")))
        } else {
            Ok(Some(proxy))
        }
    }

    /// Returns true if a service other than `proxy` mounts the named volume.
    pub(super) fn is_shared(&self, proxy: ProxyContainer<'_>, volume: &str) -> bool {
        let others = self
            .services
            .iter()
            .filter(|service| service.name != proxy.service.name);
        let mut others = others.map(|service| service.node);

        others.any(|other| {
            let mut sources = other.items("volumes").iter().filter_map(volume_source);
            sources.any(|source| source == volume) || !other.items("volumes_from").is_empty()
        })
    }

    /// Returns true if any service has a volume, config or secret at or below `path`.
    pub(super) fn is_mounted(&self, path: &str) -> bool {
        let compose = self.compose;
        let mut mounts = self
            .services
            .iter()
            .flat_map(|&service| ProxyContainer { compose, service }.mounts());

        mounts.any(|mount| mount.target.starts_with(path))
    }

    fn of_kind(&self, kind: Option<ProxyKind>) -> impl Iterator<Item = ProxyContainer<'a>> {
        let services = self
            .services
            .iter()
            .filter(move |service| ProxyKind::of(service) == kind);
        services.map(|&service| ProxyContainer {
            compose: self.compose,
            service,
        })
    }
}

impl<'a> ProxyContainer<'a> {
    pub(super) fn reason(self, text: &str) -> String {
        format!("`{}` {text}", self.service.name)
    }

    /// Returns the reason for a flag, variable or mount that is on no list of known ones.
    pub(super) fn unknown(self, setting: &str) -> String {
        self.reason(&format!("has `{setting:.100}`, which may restrict access"))
    }

    /// Withholds the routes to `service` if the proxy cannot connect to it.
    pub(super) fn withhold_unreachable(
        self,
        service: &StarterService<'_>,
        routes: &mut [StarterRoute<'_>],
    ) {
        let networks = self.service.networks().zip(service.networks());
        if !networks.is_some_and(|(own, other)| own.is_disjoint(&other)) {
            return;
        }

        for route in routes {
            if route.service == service.name && !route.keys.has("redirect") {
                let reason = self.reason("shares no network with it");
                route.withheld.get_or_insert(Withheld::Protected(reason));
            }
        }
    }

    /// Returns the host port at which any client reaches the container's `port`.
    pub(super) fn public_port(self, port: u16) -> Option<u16> {
        let node = self.service.node;
        if node.get("network_mode").and_then(YamlNode::as_text) == Some("host") {
            return Some(port);
        }

        if !self.service.has_addresses() || binds_one_address(self.compose) {
            return None;
        }
        (node.items("ports").iter()).find_map(|entry| public_port(entry, port))
    }

    /// Checks the ports of a proxy that serves every site on `http` and `https`.
    ///
    /// # Errors
    ///
    /// Returns the reason unless one of them is public, and neither is published in another way.
    pub(super) fn check_public(self, http: u16, https: u16) -> Result<(), String> {
        let is_private = |port: &u16| self.public_port(*port).is_none();
        let mut private = [https, http].into_iter().filter(is_private);

        let hidden = if is_private(&http) && is_private(&https) {
            Some(https)
        } else {
            private.find(|port| self.mentions_port(*port))
        };
        hidden.map_or(Ok(()), |port| {
            Err(self.reason(&format!("does not publish port {port} on all addresses")))
        })
    }

    pub(super) fn mounts(self) -> Vec<ProxyMount<'a>> {
        let node = self.service.node;
        let is_plain = |name: &&str| {
            let declared = self
                .compose
                .get("volumes")
                .and_then(|volumes| volumes.get(name));
            declared.is_some_and(|volume| {
                volume
                    .get("external")
                    .or(volume.get("driver_opts"))
                    .is_none()
            })
        };
        let volumes = node.items("volumes").iter().map(|volume| ProxyMount {
            target: volume_target(volume).unwrap_or_default(),
            volume: volume_source(volume).filter(is_plain),
        });

        let files = [("configs", ""), ("secrets", "/run/secrets")].into_iter();
        let files = files.flat_map(|(key, directory)| {
            node.items(key).iter().map(move |file| {
                let name = file.get("target").or(file.get("source")).unwrap_or(file);
                let target = match name.as_text().unwrap_or_default() {
                    absolute if absolute.starts_with('/') => absolute.to_owned(),
                    relative => format!("{directory}/{relative}"),
                };
                ProxyMount {
                    target,
                    volume: None,
                }
            })
        });
        volumes.chain(files).collect()
    }

    /// Returns true if the container talks to Docker, and has a web port.
    fn may_be_proxy(self) -> bool {
        let mounts = self.mounts();
        let reads_labels = mounts
            .iter()
            .any(|mount| mount.target.ends_with("docker.sock"))
            || self.service.environment.contains_key("DOCKER_HOST");

        reads_labels && (self.mentions_port(80) || self.mentions_port(443))
    }

    fn mentions_port(self, port: u16) -> bool {
        let entries = self.service.node.items("ports").iter();
        entries
            .map(|entry| to_value(entry).to_string())
            .any(|text| {
                let mut numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.');
                numbers.any(|number| number.parse() == Ok(port))
            })
    }
}

/// Returns true if a network limits its published ports to one address.
pub(super) fn binds_one_address(compose: &YamlNode) -> bool {
    let networks = compose.section("networks").iter();
    let mut options = networks.flat_map(|network| network.value.section("driver_opts"));

    options.any(|option| &*option.key == BINDING_OPTION)
}
