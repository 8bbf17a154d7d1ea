//! Decides which domains a token that is limited to some deployments may add to them.

use std::collections::BTreeSet;

use super::kept::KeptSpecs;
use crate::access::Rights;
use crate::cluster::dns_zones::ManagedZone;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{ANY_DOMAIN, Domain, wildcard_of};
use crate::ingress::certs::on_demand::DemandRoutes;
use crate::manifest::spec::{DeploymentSpec, RouteSpec};

/// Checks the domains that `spec` has and `current` lacks. A token that lists domains may add
/// exactly those. Any other may add a domain whose requests no other deployment gets or relies on.
pub(super) fn check(
    state: &ClusterState,
    spec: &DeploymentSpec,
    current: Option<&DeploymentSpec>,
    rights: &Rights,
    kept: &KeptSpecs,
) -> Result<(), Error> {
    let had: BTreeSet<&str> = current.into_iter().flat_map(domains).collect();
    let others = ForeignDomains::of(state, rights, kept);
    let listed: Vec<&str> = rights.domains().collect();
    let zones = ManagedZone::all(state);

    let new_zone = of_previews(spec).filter(|_| of_previews(spec) != current.and_then(of_previews));

    for domain in domains(spec)
        .filter(|domain| !had.contains(domain))
        .chain(new_zone.as_deref())
    {
        let reason = if others.login_servers.contains(domain) && !listed.contains(&domain) {
            "another deployment sends its logins there"
        } else if rights.lists_domain(domain) {
            continue;
        } else if !listed.is_empty() {
            "the token is limited to other domains"
        } else if domain == ANY_DOMAIN {
            "it would get the requests for every host"
        } else if others.have_previews_at(domain) {
            "another deployment has its previews there"
        } else if others.may_return_to(domain) {
            "another deployment needs it for a rollback or an undelete"
        } else if others.serve(domain) {
            "a wildcard route of another deployment serves it"
        } else if had_earlier(kept, domain) {
            continue;
        } else if others.fallbacks.contains(domain) {
            "it covers a host of another deployment"
        } else if ManagedZone::containing(&zones, domain).is_some() {
            "JACO would create DNS records for it"
        } else {
            continue;
        };

        let message = format!(
            "cannot add the domain \"{domain}\": {reason}; use a token for all deployments, or one \
             that was issued with `--domain '{domain}'`"
        );
        return Err(denied(message));
    }
    check_login_servers(state, spec, current, rights)?;
    check_skipped_rules(state, spec, rights)
}

/// Checks the domains of a preview, which the token chooses through the preview's name.
pub(super) fn check_preview(
    state: &ClusterState,
    spec: &DeploymentSpec,
    kept: &KeptSpecs,
) -> Result<(), Error> {
    let former = former_domains(state, kept);
    let Some(domain) = domains(spec).find(|domain| former.contains(domain)) else {
        return Ok(());
    };

    Err(denied(format!(
        "another deployment needs {domain} for a rollback or an undelete; choose another name"
    )))
}

/// Returns true if a kept revision of the deployment has the domain, as in a rollback.
fn had_earlier(kept: &KeptSpecs, domain: &str) -> bool {
    kept.own().any(|spec| {
        domains(spec).any(|earlier| earlier == domain)
            || of_previews(spec).as_deref() == Some(domain)
    })
}

/// Returns the domains that have no route, and that another deployment may bring back.
fn former_domains<'a>(state: &ClusterState, kept: &'a KeptSpecs) -> BTreeSet<&'a str> {
    let mut former: BTreeSet<&str> = kept.foreign().flat_map(domains).collect();
    for deployment in state.deployments.values() {
        for domain in domains(deployment.spec()) {
            former.remove(domain);
        }
    }
    former
}

/// Checks that each new `forward_auth` names a domain that has a route, or that the token lists.
/// Naming a domain keeps other limited tokens from adding it.
fn check_login_servers(
    state: &ClusterState,
    spec: &DeploymentSpec,
    current: Option<&DeploymentSpec>,
    rights: &Rights,
) -> Result<(), Error> {
    let specs = state
        .deployments
        .values()
        // A preview cannot be updated while its domain is a login server.
        .filter(|deployment| !deployment.name.is_preview() || rights.covers(&deployment.name))
        .map(|deployment| deployment.spec().as_ref());
    let mut known: BTreeSet<&str> = specs.chain([spec]).flat_map(domains).collect();
    known.extend(current.into_iter().flat_map(login_servers));

    let is_unknown = |domain: &&str| !known.contains(domain) && !rights.lists_domain(domain);
    match login_servers(spec).find(is_unknown) {
        None => Ok(()),
        Some(domain) => Err(denied(format!(
            "forward_auth names \"{domain}\", which no deployment routes; apply the login server \
             first, or use a token for all deployments"
        ))),
    }
}

/// Checks that no `forward_auth` leads past the rules of another deployment's route, which do not
/// apply to such a request. A URL that is already a login server is meant for that.
fn check_skipped_rules(
    state: &ClusterState,
    spec: &DeploymentSpec,
    rights: &Rights,
) -> Result<(), Error> {
    let mut accepted = BTreeSet::new();
    let mut with_rules = BTreeSet::new();
    for deployment in state.deployments.values() {
        for route in &deployment.spec().routes {
            accepted.extend(login_url(route));

            let rules = &route.rules;
            let has_rules = rules.rate_limit.is_some() || !rules.request_headers.is_empty();
            if has_rules && !rights.covers(&deployment.name) {
                with_rules.insert(route.domain.as_str());
            }
        }
    }

    for url @ (domain, _) in spec.routes.iter().filter_map(login_url) {
        if with_rules.contains(domain) && !accepted.contains(&url) && !rights.lists_domain(domain) {
            return Err(denied(format!(
                "forward_auth would skip the rate_limit or request_headers of \"{domain}\"; apply \
                 it once with a token for all deployments"
            )));
        }
    }
    Ok(())
}

/// Returns the domain and the path of a route's login server.
fn login_url(route: &RouteSpec) -> Option<(&str, &str)> {
    let rules = &route.rules;
    Some((rules.auth_domain()?, &rules.forward_auth.as_ref()?.path))
}

fn denied(message: String) -> Error {
    Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy, all deployments")
}

fn login_servers(spec: &DeploymentSpec) -> impl Iterator<Item = &str> {
    spec.routes
        .iter()
        .filter_map(|route| route.rules.auth_domain())
}

fn domains(spec: &DeploymentSpec) -> impl Iterator<Item = &str> {
    spec.routes.iter().map(|route| route.domain.as_str())
}

/// Returns the wildcard that covers the previews of a deployment.
fn of_previews(spec: &DeploymentSpec) -> Option<String> {
    Some(format!("*.{}", spec.previews.as_ref()?.zone))
}

/// The domains that matter to the deployments that a caller cannot change.
struct ForeignDomains<'a> {
    /// The domains of `forward_auth`.
    login_servers: BTreeSet<&'a str>,
    /// Wildcards, and `*` unless it only redirects.
    patterns: BTreeSet<&'a str>,
    /// The hosts that have a certificate on demand, and their wildcards.
    customers: BTreeSet<String>,
    /// The wildcards of `previews.domain`.
    previews: BTreeSet<String>,
    /// The domains that only their earlier revisions have, or that they had when deleted.
    former: BTreeSet<&'a str>,
    /// The wildcards that would get the requests for one of their hosts while it has no route.
    fallbacks: BTreeSet<String>,
}

impl<'a> ForeignDomains<'a> {
    fn of(state: &'a ClusterState, rights: &Rights, kept: &'a KeptSpecs) -> Self {
        let others = state.deployments.values();
        let others: Vec<_> = others
            .filter(|deployment| !rights.covers(&deployment.name))
            .collect();
        let routes: Vec<&RouteSpec> = others
            .iter()
            .flat_map(|deployment| &deployment.spec().routes)
            .collect();
        let is_pattern = |route: &&&RouteSpec| match route.domain.as_str() {
            ANY_DOMAIN => route.rules.redirect.is_none(),
            domain => domain.starts_with("*."),
        };

        let demand = DemandRoutes::of(state);
        let is_foreign = |host: &&Domain| {
            (demand.find(host)).is_some_and(|route| !rights.covers(&route.deployment.name))
        };
        let customers = state.certs.keys().filter(is_foreign).map(Domain::as_str);
        let customers = customers.flat_map(|host| [Some(host.to_owned()), wildcard_of(host)]);

        Self {
            former: former_domains(state, kept),
            fallbacks: kept
                .foreign()
                .flat_map(domains)
                .filter_map(wildcard_of)
                .collect(),
            login_servers: (routes.iter().filter_map(|route| route.rules.auth_domain())).collect(),
            patterns: (routes
                .iter()
                .filter(is_pattern)
                .map(|route| route.domain.as_str()))
            .collect(),
            customers: customers.flatten().collect(),
            previews: others
                .iter()
                .filter_map(|deployment| of_previews(deployment.spec()))
                .collect(),
        }
    }

    fn may_return_to(&self, domain: &str) -> bool {
        self.former.contains(domain)
            || wildcard_of(domain).is_some_and(|wildcard| self.former.contains(&*wildcard))
    }

    fn have_previews_at(&self, domain: &str) -> bool {
        wildcard_of(domain).is_some_and(|wildcard| self.previews.contains(&wildcard))
    }

    /// Returns true if one of these deployments gets the requests for `domain`.
    fn serve(&self, domain: &str) -> bool {
        self.patterns.contains(ANY_DOMAIN)
            || wildcard_of(domain).is_some_and(|wildcard| self.patterns.contains(&*wildcard))
            || self.customers.contains(domain)
    }
}
