//! Turns the variables for nginx-proxy into routes.

use super::route::{StarterRoute, Withheld};
use super::service::{StarterService, last_number};
use crate::manifest::merge::volume_target;

/// Returns true if a service mounts the directory from which nginx-proxy reads per-host passwords.
pub(super) fn has_passwords(service: &StarterService<'_>) -> bool {
    let mut targets = service
        .node
        .items("volumes")
        .iter()
        .filter_map(volume_target);
    targets.any(|target| target.starts_with("/etc/nginx/htpasswd"))
}

pub(super) fn routes<'a>(
    service: &StarterService<'a>,
    has_passwords: bool,
) -> Vec<StarterRoute<'a>> {
    let variable = |name| service.environment.get(name).copied().unwrap_or_default();
    let port = last_number(variable("VIRTUAL_PORT")).unwrap_or(service.default_port);
    let withheld = if variable("NETWORK_ACCESS") == "internal" {
        Some(Withheld::Protected(
            "NETWORK_ACCESS allows private addresses only".to_owned(),
        ))
    } else if has_passwords {
        Some(Withheld::Protected(
            "/etc/nginx/htpasswd may hold a password for it".to_owned(),
        ))
    } else if !matches!(variable("VIRTUAL_DEST"), "" | "/") {
        Some(Withheld::Unsupported(
            "routes cannot prepend VIRTUAL_DEST".to_owned(),
        ))
    } else {
        None
    };
    let hosts = variable("VIRTUAL_HOST").split(',').map(str::trim);
    let routes = hosts
        .filter(|host| !host.is_empty())
        .map(|host| StarterRoute {
            strip_path: variable("VIRTUAL_DEST") == "/",
            ..StarterRoute::new(service.name, host, port)
                .below(variable("VIRTUAL_PATH"))
                .withhold(withheld.clone())
        });
    routes.collect()
}
