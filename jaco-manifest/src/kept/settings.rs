//! Classifies the fields of a spec, and keeps those that only move forward.
//!
//! Each function destructures its struct without `..`. A new field therefore does not compile until
//! it is listed as moving forward or as going back.

use std::collections::BTreeSet;

use super::value::KeptValue;
use crate::openings::Opening;
use crate::route_rules::RouteRules;
use crate::spec::{DeploymentSpec, RouteSpec, ServiceSpec};
use crate::values::error::Error;
use crate::values::id::ServiceName;
use crate::values::image_reference::repository_with_registry;

impl DeploymentSpec {
    /// Returns the services that may have taken the place of one of `old`: the one with its name,
    /// or else new services with its image or a route. A service that was only removed has none.
    pub fn heirs_of(&self, old: &Self, name: &ServiceName) -> Vec<&ServiceName> {
        if let Some((own, _)) = self.services.get_key_value(name) {
            return vec![own];
        }

        let repository = |service: &ServiceSpec| repository_with_registry(&service.container.image);
        let former = old.services.get(name).and_then(repository);
        self.services
            .iter()
            .filter(|(own, _)| !old.services.contains_key(*own))
            .filter(|(own, service)| {
                repository(service) == former
                    || self.routes.iter().any(|route| route.service == **own)
            })
            .map(|(own, _)| own)
            .collect()
    }

    /// Takes the access rules, the closed addresses and the backup settings of `running`, and
    /// returns those that differed.
    ///
    /// # Errors
    ///
    /// `validation_failed` if this release cannot protect a route as `running` does.
    pub fn keep_settings_of(&mut self, running: &Self) -> Result<BTreeSet<KeptValue>, Error> {
        let old = self.clone();
        let Self {
            // These move forward, or have parts that do.
            routes,
            services,
            acme,
            policies,
            default_policy,
            previews,
            // These fields go back with the code.
            name: _,
            acme_email: _,
            networks: _,
            volumes: _,
            contents: _,
        } = self;
        let mut kept = BTreeSet::new();

        *routes = protected_routes(&old, running, &mut kept)?;
        if routes.iter().any(|route| route.tls) && old.routes.iter().all(|route| !route.tls) {
            *acme = running.acme;
        }

        for (name, service) in services {
            let heirs = running.heirs_of(&old, name);
            let has_new_rules = routes
                .iter()
                .any(|route| route.service == *name && !old.routes.contains(route));

            // A service that has been removed comes back with its ports.
            if !heirs.is_empty() || has_new_rules {
                keep_service(name, service, &heirs, running, &mut kept);
            }
        }

        default_policy.clone_from(&running.default_policy);
        for key in old.volumes.keys() {
            let (Some(before), Some(current)) = (old.policy(key), running.policy(key)) else {
                continue;
            };
            let mut policy = current.clone();

            // The commands of a backup need their service.
            if let Some(backup) = &mut policy.backup
                && let Some(service) = &backup.service
                && !old.services.contains_key(service)
            {
                let earlier = before.backup.as_ref();
                backup.service = earlier.and_then(|earlier| earlier.service.clone());
            }

            if policy != *before {
                kept.insert(KeptValue::Backups(key.clone()));
            }
            if running.policies.contains_key(key) {
                policies.insert(key.clone(), policy);
            } else {
                policies.remove(key);
            }
        }

        if *previews != running.previews {
            previews.clone_from(&running.previews);
            kept.insert(KeptValue::Setting("previews".to_owned()));
        }
        Ok(kept)
    }
}

fn keep_service(
    name: &ServiceName,
    service: &mut ServiceSpec,
    heirs: &[&ServiceName],
    running: &DeploymentSpec,
    kept: &mut BTreeSet<KeptValue>,
) {
    let ServiceSpec {
        // These fields only move forward.
        ports,
        host_ports,
        backup_timeouts,
        // A scale or a stop is laid over these afterwards.
        replicas: _,
        stopped_global: _,
        stopped_schedule: _,
        // These go back. The variables and secrets of the container are kept in the bundle, and
        // `access` compares its confinement.
        kind: _,
        schedule: _,
        placement: _,
        constraints: _,
        spread_over: _,
        max_replicas_per_node: _,
        reservations: _,
        container: _,
        network_mode: _,
        networks: _,
        depends_on: _,
        update: _,
        rollback: _,
        restart: _,
        pull_policy: _,
        spec_hash: _,
        manifest_hash: _,
        disposable: _,
        bind_volumes: _,
        unnamed_volumes: _,
        group: _,
        shares_volumes: _,
        is_sharing_implied: _,
        restarts_with: _,
        pre_start: _,
        verify: _,
        hook_timeout: _,
        rollout: _,
        image_update: _,
        triggers: _,
        links: _,
    } = service;

    if let Some(current) = running.services.get(name) {
        backup_timeouts.clone_from(&current.backup_timeouts);
    }

    ports.retain_mut(|port| {
        if port.is_local || heirs.iter().any(|heir| running.replaces_port(heir, port)) {
            return true;
        }

        kept.insert(KeptValue::Closed(Opening::Port(port).to_string()));
        port.is_local = true;
        let mut own = heirs.iter().flat_map(|heir| &running.services[*heir].ports);
        own.any(|own| (own.container, own.protocol) == (port.container, port.protocol))
    });
    host_ports.retain(|used| ports.iter().any(|port| (port.host, port.protocol) == *used));
}

/// Returns the routes of `old` that `running` has not closed, with the protection of both.
fn protected_routes(
    old: &DeploymentSpec,
    running: &DeploymentSpec,
    kept: &mut BTreeSet<KeptValue>,
) -> Result<Vec<RouteSpec>, Error> {
    let mut routes = Vec::new();
    let mut protect = |route: &mut RouteSpec, current: &RouteSpec| {
        let before = route.clone();
        keep_route(route, current, old)?;
        if *route != before {
            kept.insert(KeptValue::Access(Opening::Route(route).to_string()));
        }
        Ok::<(), Error>(())
    };

    for mut route in old.routes.iter().cloned() {
        for current in successors(&route, old, running) {
            protect(&mut route, current)?;
        }
        routes.push(route);
    }

    // `running` may protect a path such as `/admin`, or serve only that part of a route.
    for current in &running.routes {
        let is_remainder = |parent: &RouteSpec| {
            running
                .route_for(parent.domain.as_str(), &parent.path)
                .is_none()
                && running
                    .heirs_of(old, &parent.service)
                    .contains(&&current.service)
        };

        let Some(parent) = old
            .route_for(current.domain.as_str(), &current.path)
            .filter(|parent| parent.rules.redirect.is_none() && !has_same_address(parent, current))
            .and_then(|parent| routes.iter().find(|own| has_same_address(own, parent)))
            .filter(|parent| {
                is_remainder(parent) || !current.rules.admits_clients_of(&parent.rules)
            })
        else {
            continue;
        };

        if parent.domain != current.domain || parent.strip_path && !parent.path.is_empty() {
            let value = KeptValue::Access(Opening::Route(current).to_string());
            return Err(value.refusal(&format!("it routes {} as one", Opening::Route(parent))));
        }

        let mut nested = RouteSpec {
            path: current.path.clone(),
            strip_path: false,
            ..parent.clone()
        };
        protect(&mut nested, current)?;
        routes.push(nested);
    }

    // A service that has been removed comes back with its routes.
    routes.retain(|route| {
        let heirs = running.heirs_of(old, &route.service);
        let is_closed = !heirs.is_empty()
            && old.routes.iter().any(|own| has_same_address(own, route))
            && successors(route, old, running).all(|current| {
                !heirs.contains(&&current.service) && !has_same_address(current, route)
            })
            && !running.replaces_route(old, route);
        if is_closed {
            kept.insert(KeptValue::Closed(Opening::Route(route).to_string()));
        }
        !is_closed
    });
    Ok(routes)
}

/// Returns the routes that now get the clients of a route: the one at its address, and those that
/// lead to its service at a new address if the old one no longer does.
fn successors<'a>(
    route: &RouteSpec,
    old: &DeploymentSpec,
    running: &'a DeploymentSpec,
) -> impl Iterator<Item = &'a RouteSpec> + use<'a> {
    let heirs = running.heirs_of(old, &route.service);
    let selected = running.route_for(route.domain.as_str(), &route.path);
    let selected = selected.filter(|current| current.rules.redirect.is_none());
    let has_moved = selected.is_none_or(|current| {
        !heirs.contains(&&current.service) && !has_same_address(current, route)
    });

    let moved = running.routes.iter().filter(|current| {
        has_moved
            && heirs.contains(&&current.service)
            && old
                .route_for(current.domain.as_str(), &current.path)
                .is_none_or(|own| !has_same_address(own, current) && !has_same_address(own, route))
    });

    let mut all = Vec::from_iter(selected.into_iter().chain(moved));
    all.retain(|_| route.rules.redirect.is_none());
    all.into_iter()
}

fn keep_route(
    route: &mut RouteSpec,
    current: &RouteSpec,
    old: &DeploymentSpec,
) -> Result<(), Error> {
    let address = Opening::Route(route).to_string();
    let RouteSpec {
        // These fields only move forward.
        tls,
        rules,
        // These fields go back with the code.
        domain: _,
        service: _,
        port: _,
        path: _,
        strip_path: _,
        response_timeout: _,
    } = route;
    *tls |= current.tls;

    let mut current = current.rules.clone();
    if let Some(server) = current.forward_auth.clone()
        && server.port.is_some()
        && !old.services.contains_key(server.host.as_str())
    {
        // The login server has been renamed or replaced, unless the login is new.
        if !rules.has_login() {
            let reason = format!("it lacks the login server {}", server.host);
            return Err(KeptValue::Access(address).refusal(&reason));
        }
        current.take_login_of(rules);
    }

    keep_rules(rules, &current);
    Ok(())
}

fn keep_rules(rules: &mut RouteRules, current: &RouteRules) {
    let mut both = current.clone();
    both.keep_protection_of(rules);
    let is_restricted = !current.admits_clients_of(rules);

    let RouteRules {
        // These fields only move forward.
        allow,
        deny,
        basic_auth,
        forward_auth,
        auth_client_headers,
        auth_owner,
        rate_limit,
        maintenance_allow,
        cors,
        // These fields go back with the code.
        redirect: _,
        request_headers: _,
        response_headers: _,
        security_headers: _,
        max_body: _,
        idle_timeout: _,
        uncompressed: _,
        sticky: _,
        error_pages: _,
        canary: _,
        on_demand: _,
        upstream_tls: _,
        prefix_redirects: _,
    } = rules;

    if is_restricted {
        *allow = both.allow;
        *deny = both.deny;
        *basic_auth = both.basic_auth;
        *forward_auth = both.forward_auth;
        *auth_client_headers = both.auth_client_headers;
        *auth_owner = both.auth_owner;
    }

    *rate_limit = current.rate_limit.or(*rate_limit);
    maintenance_allow.retain(|block| current.maintenance_allow.contains(block));

    let origins = current.cors.as_ref().map(|cors| &cors.origins);
    match (cors.as_mut(), origins) {
        (Some(_), Some(origins)) if origins.iter().any(|origin| origin == "*") => {}
        (Some(own), Some(origins)) if own.origins.iter().all(|old| origins.contains(old)) => {}
        (Some(own), Some(origins)) => own.origins.clone_from(origins),
        _ => *cors = None,
    }
}

fn has_same_address(one: &RouteSpec, other: &RouteSpec) -> bool {
    (&one.domain, &one.path) == (&other.domain, &other.path)
}
