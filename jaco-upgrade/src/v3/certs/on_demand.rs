use std::collections::BTreeMap;

use crate::v3::cluster::deployment::Deployment;
use crate::v3::cluster::state::ClusterState;
use crate::v3::id::{ANY_DOMAIN, Domain, find_by_host, is_domain};
use crate::v3::manifest::route_rules::OnDemand;

#[derive(Clone, Copy, Debug)]
pub struct DemandRoute<'a> {
    pub deployment: &'a Deployment,
    pub pattern: &'a Domain,
    pub rule: &'a OnDemand,
}

#[derive(Debug, Default)]
pub struct DemandRoutes<'a>(BTreeMap<&'a str, Option<DemandRoute<'a>>>);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DemandError {
    #[error("no route with on_demand serves this host")]
    NotRouted,
    #[error("the route \"{pattern}\" has its limit of {limit} certificates; raise on_demand.limit")]
    LimitReached { pattern: Domain, limit: u32 },
}

impl<'a> DemandRoutes<'a> {
    pub fn of(state: &'a ClusterState) -> Self {
        let deployments = || state.deployments.values().filter(|it| !it.deleting);
        let mut all = deployments().flat_map(|it| &it.spec().routes);
        if !all.any(|route| route.rules.on_demand.is_some()) {
            return Self::default();
        }
        let routes = deployments().flat_map(|deployment| {
            deployment.spec().routes.iter().map(move |route| {
                let demand = route.rules.on_demand.as_ref().map(|rule| DemandRoute {
                    deployment,
                    pattern: &route.domain,
                    rule,
                });
                (route.domain.as_str(), demand)
            })
        });
        Self(routes.collect())
    }

    pub fn find(&self, host: &Domain) -> Option<DemandRoute<'a>> {
        if self.0.is_empty() || !is_domain(host.as_str()) {
            return None;
        }
        let named = find_by_host(host.as_str(), |name| self.0.get(name));
        *named.or_else(|| self.0.get(ANY_DOMAIN))?
    }
}

pub fn admit<'a>(state: &'a ClusterState, host: &Domain) -> Result<DemandRoute<'a>, DemandError> {
    let routes = DemandRoutes::of(state);
    let route = routes.find(host).ok_or(DemandError::NotRouted)?;
    let served = state.certs.keys().filter_map(|host| routes.find(host));
    let limit = route.rule.limit;
    if served.filter(|it| it.pattern == route.pattern).count() >= limit as usize {
        let pattern = route.pattern.clone();
        return Err(DemandError::LimitReached { pattern, limit });
    }
    Ok(route)
}
