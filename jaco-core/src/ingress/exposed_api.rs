//! Leads the routes of `jaco api expose` to the daemon of this node.

use std::net::SocketAddrV4;
use std::sync::Arc;

use super::RouteTable;
use super::upstreams::Upstream;
use crate::id::{DeploymentKind, ReplicaId};

/// The request header with the listener's secret, followed by the path of the route. Any local
/// process can connect to the listener, but only the ingress has checked the route's rules.
pub const PROOF_HEADER: &str = "x-jaco-ingress";

/// Gives the routes of the API a listener on this node as their upstream.
pub fn connect(table: &mut RouteTable, address: SocketAddrV4, secret: &str) {
    let routes = table.domains.values_mut().flatten();

    for route in routes.filter(|route| route.deployment.kind() == DeploymentKind::Api) {
        route.upstreams = Arc::new(vec![Upstream {
            replica: ReplicaId::new(route.deployment.as_str()),
            address,
            local: true,
        }]);

        let rules = &mut Arc::make_mut(route.policy.get_or_insert_default()).rules;
        let proof = format!("{secret}{}", route.path);
        rules.request_headers.insert(PROOF_HEADER.to_owned(), proof);
    }
}
