//! The ingress's rules for previews: their login, and requests from their own containers.
//!
//! In a preview, its domains resolve to the gateway of its network. The firewall opens ports 80 and
//! 443 there only after the ingress has the [`PreviewClients`], and thus refuses all other routes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use crate::cluster::ClusterState;
use crate::cluster::addresses::gateway;
use crate::cluster::deployment::Deployment;
use crate::hash::sha256_hex;
use crate::id::DeploymentName;
use crate::secret::Secret;

/// The start of the name of each preview's login cookie.
pub const COOKIE_PREFIX: &str = "jaco_preview_";
/// The lifetime of that cookie.
pub const LOGIN_TTL: Duration = Duration::from_secs(12 * 3_600);

/// The subnets of all previews.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreviewClients {
    /// The preview that owns each gateway.
    pub gateways: BTreeMap<Ipv4Addr, DeploymentName>,
}

impl PreviewClients {
    /// Collects the subnets, also those of previews that are being deleted.
    pub fn of(state: &ClusterState) -> Self {
        let gateways = state
            .subnets
            .iter()
            .filter(|(scope, _)| scope.deployment.is_preview() && !scope.deployment.is_rehearsal())
            .map(|(scope, subnet)| (subnet.gateway(), scope.deployment.clone()));

        Self {
            gateways: gateways.collect(),
        }
    }

    /// Returns each of `ports` on each gateway, for the firewall to open.
    pub fn entrances(&self, ports: &BTreeSet<u16>) -> Vec<SocketAddrV4> {
        let on = |gateway| {
            ports
                .iter()
                .map(move |port| SocketAddrV4::new(gateway, *port))
        };

        self.gateways.keys().copied().flat_map(on).collect()
    }

    /// Returns the preview whose container has this address.
    pub fn owner(&self, client: IpAddr) -> Option<&DeploymentName> {
        match client.to_canonical() {
            IpAddr::V4(address) => self.gateways.get(&gateway(address)),
            IpAddr::V6(_) => None,
        }
    }
}

/// The login of `previews.basic_auth`, which all routes of one preview share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreviewLogin {
    /// The name of the cookie that replaces the password.
    pub cookie: String,
    /// The parent of the preview's domains, for which the cookie is set.
    pub zone: String,
    /// The key that signs the cookie. It is equal on all nodes, and changes with the users.
    pub key: Secret,
    /// The preview's domains, whose pages may call each other.
    pub hosts: BTreeSet<String>,
}

impl PreviewLogin {
    pub(super) fn of(state: &ClusterState, deployment: &Deployment) -> Option<Self> {
        let name = &deployment.name;
        let cookie = format!("{COOKIE_PREFIX}{}", name.preview_name()?);
        let routes = &deployment.spec().routes;
        let route = routes.first()?;
        let users = &route.rules.basic_auth.as_ref()?.content;

        // A reader can see the hash of the users, but only members have the CA's encrypted key.
        let seed = &state.cluster.as_ref()?.ca_key_sealed;
        Some(Self {
            cookie,
            zone: route.domain.as_str().split_once('.')?.1.to_owned(),
            key: sha256_hex(format!("preview login {name} {users} {seed}").as_bytes()).into(),
            hosts: routes
                .iter()
                .map(|route| route.domain.to_string())
                .collect(),
        })
    }

    /// Returns true if the `Origin` of a request is a page of this preview.
    pub fn is_own_origin(&self, origin: &str, is_tls: bool) -> bool {
        let plain = origin.strip_prefix("http://").filter(|_| !is_tls);

        origin
            .strip_prefix("https://")
            .or(plain)
            .is_some_and(|host| self.hosts.contains(host))
    }
}

/// Returns true if an ingress with these listeners answers a preview's URL on each gateway.
pub fn listens_on_gateways(http: SocketAddr, https: SocketAddr) -> bool {
    (http.port(), https.port()) == (80, 443)
        && http.ip().is_unspecified()
        && https.ip().is_unspecified()
}
