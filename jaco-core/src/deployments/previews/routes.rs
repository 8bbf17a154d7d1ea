//! Moves the routes of a preview below `previews.domain`.

use std::collections::BTreeMap;

use crate::cluster::ClusterState;
use crate::cluster::queries::previews::{needs_login, uses_tls};
use crate::hash::sha256_hex;
use crate::id::{Domain, is_dns_label};
use crate::manifest::extras::PreviewPolicy;
use crate::manifest::spec::DeploymentSpec;

/// Maximum number of domains of a preview, since each may need a certificate.
const MAX_DOMAINS: usize = 8;
const MAX_LABEL: usize = 30;

/// Rewrites the routes, and returns what keeps them from being served.
pub(super) fn rewrite(
    state: &ClusterState,
    parent: &DeploymentSpec,
    policy: &PreviewPolicy,
    spec: &mut DeploymentSpec,
) -> Vec<String> {
    // Such a redirect would send a reviewer to production.
    spec.routes.retain(|route| {
        let redirect = route.rules.redirect.as_ref();
        redirect.is_none_or(|redirect| redirect.origin.is_empty())
    });
    spec.acme = parent.acme;
    spec.acme_email.clone_from(&parent.acme_email);

    let hosts = hosts(spec, &policy.zone);
    if hosts.len() > MAX_DOMAINS {
        return vec![format!("a preview has at most {MAX_DOMAINS} domains")];
    }
    let mut mistakes: Vec<String> = hosts
        .values()
        .filter(|host| is_foreign(state, spec, host, &policy.zone))
        .map(|host| format!("another deployment uses {host}; choose another name or domain"))
        .collect();

    let has_tls = uses_tls(parent);
    let mut loses_login = needs_login(parent);
    for route in &mut spec.routes {
        route.domain = hosts[&route.domain].clone();
        route.tls = has_tls;

        let rules = &mut route.rules;
        loses_login |= rules
            .forward_auth
            .take_if(|auth| auth.port.is_none())
            .is_some();
        loses_login |= rules.basic_auth.is_some();
        rules.basic_auth.clone_from(&policy.basic_auth);
        if policy.basic_auth.is_some() {
            // The empty value removes the reviewer's password before the branch's code gets it.
            rules
                .request_headers
                .entry("authorization".to_owned())
                .or_default();
        }
        for origin in rules.cors.iter_mut().flat_map(|cors| &mut cors.origins) {
            if let Some((scheme, domain)) = origin.split_once("://")
                && let Some(host) = hosts.get(domain)
            {
                *origin = format!("{}://{host}", if has_tls { "https" } else { scheme });
            }
        }
        rules.on_demand = None;
        rules
            .response_headers
            .insert("x-robots-tag".to_owned(), "noindex".to_owned());
    }

    if loses_login && policy.basic_auth.is_none() {
        mistakes.push(format!(
            "protected routes need a login for previews; set `previews.basic_auth` in {}",
            parent.name
        ));
    }
    mistakes
}

/// Maps the first domain to `pr-12.<zone>`, and one such as `api.example.com` to
/// `pr-12--api.<zone>`. All have one label, so that one wildcard covers them.
fn hosts(spec: &DeploymentSpec, zone: &str) -> BTreeMap<Domain, Domain> {
    let name = spec.name.preview_name().unwrap_or_default();
    let mut hosts: BTreeMap<Domain, Domain> = BTreeMap::new();

    for domain in spec.routes.iter().map(|route| &route.domain) {
        let label = domain.as_str().split('.').next().unwrap_or_default();
        let mut host = format!("{name}--{label}.{zone}");

        if hosts.is_empty() {
            host = format!("{name}.{zone}");
        } else if !is_dns_label(label, MAX_LABEL) || hosts.values().any(|own| own.as_str() == host)
        {
            host = format!(
                "{name}--{:.8}.{zone}",
                sha256_hex(domain.as_str().as_bytes())
            );
        }
        hosts.entry(domain.clone()).or_insert(Domain::new(host));
    }

    hosts
}

/// Returns true if another deployment gets the requests for a host, or relies on it.
fn is_foreign(state: &ClusterState, spec: &DeploymentSpec, host: &Domain, zone: &str) -> bool {
    let mut routes = state
        .deployments
        .values()
        .flat_map(|other| &other.spec().routes);
    let certificate = state.certs.get(host);

    certificate.is_some_and(|certificate| certificate.deployment != spec.name)
        || routes.any(|route| {
            route.domain.as_str().strip_prefix("*.") == Some(zone)
                || route.rules.auth_domain() == Some(host.as_str())
        })
}
