//! Finds the container and port to which a router leads.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::values::local_name;
use crate::starter::keys::ProxySetting;
use crate::starter::service::{StarterService, last_number};

const PREFIX: &str = "traefik.http.services.";
/// Maximum number of options of a service that are converted.
const MAX_OPTIONS: usize = 32;

/// The containers that define each of Traefik's services, by its lower-case name.
pub(super) struct TraefikServices<'a>(BTreeMap<&'a str, Vec<&'a StarterService<'a>>>);

/// The target of a router.
pub(super) struct TraefikBackend<'a> {
    pub(super) container: &'a StarterService<'a>,
    /// `None` if Traefik takes the port from the container.
    pub(super) port: Option<u16>,
    pub(super) settings: Vec<ProxySetting>,
}

impl<'a> TraefikServices<'a> {
    pub(super) fn new(containers: impl Iterator<Item = &'a StarterService<'a>>) -> Self {
        let mut services: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for container in containers {
            for name in defined(container) {
                services.entry(name).or_default().push(container);
            }
        }
        Self(services)
    }

    /// Returns the target of a router of the container `own` whose `service` is `named`.
    pub(super) fn backend(
        &self,
        own: &'a StarterService<'a>,
        named: Option<&str>,
    ) -> TraefikBackend<'a> {
        let defined = defined(own);
        let named = named.map(|name| local_name(name).to_ascii_lowercase());
        let unclear = |reason: String| TraefikBackend {
            settings: vec![ProxySetting::Unconvertible(reason)],
            ..TraefikBackend::read(own, "")
        };

        let Some(name) = named else {
            return match Vec::from_iter(defined)[..] {
                [] => TraefikBackend::read(own, ""),
                [only] => TraefikBackend::read(own, only),
                _ => unclear("its router names none of the container's services".to_owned()),
            };
        };
        match self.0.get(name.as_str()).map(Vec::as_slice) {
            _ if defined.contains(name.as_str()) => TraefikBackend::read(own, &name),
            Some([other]) => TraefikBackend::read(other, &name),
            _ => unclear(format!(
                "its router points to `{name:.100}`, which is not one container of this file"
            )),
        }
    }
}

impl<'a> TraefikBackend<'a> {
    /// Reads the labels of the service `name`.
    fn read(container: &'a StarterService<'a>, name: &str) -> Self {
        let (mut port, mut settings) = (None, Vec::new());
        let prefix = format!("{PREFIX}{name}.");

        for (count, (key, label)) in container.labels_below(&prefix).enumerate() {
            let unknown = || ProxySetting::unconvertible(&format!("`{name:.50}.{key:.50}`"));
            if count == MAX_OPTIONS {
                settings.push(unknown());
                break;
            }

            match (key.strip_prefix("loadbalancer."), label.text) {
                (Some("server.port"), text) if last_number(text).is_some() => {
                    port = last_number(text);
                }
                (Some("server.scheme"), "https") => settings.push(ProxySetting::upstream_tls()),
                (Some("server.scheme"), "http" | "h2c")
                | (Some("passhostheader"), "true")
                | (Some("sticky" | "sticky.cookie"), "false") => {}
                (Some(option), _) if option.starts_with("sticky") => {
                    settings.extend(ProxySetting::key("sticky", &json!(true)));
                    let is_switch = matches!(option, "sticky" | "sticky.cookie");
                    settings.extend((!is_switch).then(|| ProxySetting::dropped(option)));
                }
                (Some("server.port" | "server.scheme" | "server.url") | None, _) => {
                    settings.push(unknown());
                }
                (Some(_), _) => settings.push(ProxySetting::dropped(key)),
            }
        }

        Self {
            container,
            port,
            settings,
        }
    }
}

/// Returns the names of the services that a container's labels define.
fn defined<'a>(container: &'a StarterService<'_>) -> BTreeSet<&'a str> {
    let keys = container.labels_below(PREFIX).map(|(key, _)| key);
    keys.filter_map(|key| key.split('.').next()).collect()
}
