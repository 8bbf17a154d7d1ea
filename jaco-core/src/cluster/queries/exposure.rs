//! Builds the deployment through which the ingress serves the API.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cidr::Block;
use crate::cluster::exposure::{ApiExposure, IdentityProvider, SingleSignOn};
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::{DeploymentName, Domain, Identity, ServiceName, is_dns_label, is_domain};
use crate::manifest::route_rules::{ForwardAuth, RouteRules};
use crate::manifest::spec::{DeploymentSpec, RouteSpec};
use crate::manifest::volume_policy::VolumePolicy;
use crate::web_url::WebUrl;

/// The path whose requests the login server must approve.
pub const SIGN_ON_PATH: &str = "/sso";
/// Maximum lifetime of a session from a provider.
pub const MAX_SESSION: Duration = Duration::from_secs(7 * 86_400);
const MAX_ENTRIES: usize = 1_000;
const MAX_URL: usize = 512;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// A followed log can be silent for a long time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(86_400);

impl ApiExposure {
    /// Returns the groups and addresses that can sign in, with their tokens.
    pub(crate) fn grants(&self) -> impl Iterator<Item = &(String, Identity)> {
        let of_provider = self
            .provider
            .iter()
            .flat_map(|own| own.people.iter().chain(&own.groups));

        self.sign_on
            .iter()
            .flat_map(|own| &own.groups)
            .chain(of_provider)
    }

    /// Checks the settings, and returns the deployment with their routes.
    pub(crate) fn deployment(&self, state: &ClusterState) -> Result<DeploymentSpec, Error> {
        let allow: Vec<Block> = self
            .allow
            .iter()
            .filter_map(|text| Block::read(text))
            .collect();
        let rules = [
            (
                is_domain(&self.domain) && self.domain == self.domain.to_lowercase(),
                "the domain must be a fully qualified name, such as ops.example.com",
            ),
            (
                allow.len() == self.allow.len() && allow.len() <= MAX_ENTRIES,
                "--allow takes up to 1000 addresses or networks, such as 192.0.2.0/24",
            ),
            (
                self.console || self.sign_on.is_none() && self.provider.is_none(),
                "--sso and --oidc need --console",
            ),
            (
                self.sign_on.is_none() || self.provider.is_none(),
                "choose either --sso or --oidc",
            ),
        ];
        Error::unless_all_hold("exposure", &rules)?;
        self.provider
            .iter()
            .try_for_each(|provider| provider.check(state))?;

        let mut routes = vec![RouteSpec {
            domain: Domain::new(&self.domain),
            service: ServiceName::new("jacod"),
            port: 0,
            tls: true,
            path: String::new(),
            strip_path: false,
            response_timeout: Some(RESPONSE_TIMEOUT),
            rules: RouteRules {
                allow,
                security_headers: true,
                idle_timeout: Some(IDLE_TIMEOUT),
                // Compression would hold back streamed lines.
                uncompressed: true,
                ..RouteRules::default()
            },
        }];
        if let Some(sign_on) = &self.sign_on {
            routes.push(sign_on.route(state, routes[0].clone())?);
        }

        Ok(DeploymentSpec {
            name: DeploymentName::of_api(),
            acme: true,
            acme_email: None,
            routes,
            services: BTreeMap::new(),
            networks: BTreeMap::new(),
            volumes: BTreeMap::new(),
            contents: BTreeMap::new(),
            policies: BTreeMap::new(),
            default_policy: VolumePolicy::default(),
            previews: None,
        })
    }
}

impl IdentityProvider {
    /// Returns true if no network can read or change a request to this address of the provider.
    pub fn is_protected(&self, url: &str) -> bool {
        let is_loopback = |url: &str| {
            let uri = url.parse::<http::Uri>().unwrap_or_default();
            uri.scheme_str() == Some("http") && uri.host() == Some("127.0.0.1")
        };

        url.len() <= MAX_URL
            && url.bytes().all(|byte| byte.is_ascii_graphic())
            && (url.starts_with("https://") || is_loopback(url) && is_loopback(&self.issuer))
    }

    pub(crate) fn check(&self, state: &ClusterState) -> Result<(), Error> {
        let mut grants = self.people.iter().chain(&self.groups);
        let is_address = |text: &str| {
            text.split_once('@')
                .is_some_and(|(_, host)| is_domain(host))
        };

        let rules = [
            (
                self.is_protected(&self.issuer) && !self.issuer.contains(['?', '#']),
                "--oidc must be the provider's issuer, such as https://accounts.google.com",
            ),
            (
                (1..=MAX_URL).contains(&self.client_id.len())
                    && (1..=MAX_URL).contains(&self.groups_claim.len()),
                "--client-id and --groups-claim must have 1 to 512 characters",
            ),
            (
                (60..=MAX_SESSION.as_secs()).contains(&self.session_seconds),
                "--session must be between 1m and 168h",
            ),
            (
                (1..=MAX_ENTRIES).contains(&grants.clone().count())
                    && grants.all(|(_, token)| state.active_token(token).is_some()),
                "pass --group or --person, each with an active token; see `jaco token list`",
            ),
            (
                self.people.iter().all(|(address, _)| is_address(address)),
                "--person takes an address such as ada@example.com, or *@example.com",
            ),
            (
                self.groups.iter().all(|(group, _)| group != "*"),
                "--group * would admit every account of the provider; use --person *@example.com",
            ),
        ];
        Error::unless_all_hold("oidc", &rules)
    }
}

impl SingleSignOn {
    fn route(&self, state: &ClusterState, mut route: RouteSpec) -> Result<RouteSpec, Error> {
        let (host, path) =
            WebUrl::split(&self.url).map_or(("", ""), |url| (url.authority, url.path));
        let owner = state.deployments.values().find(|deployment| {
            let mut routes = deployment.spec().routes.iter();
            deployment.name.is_ordinary() && routes.any(|route| route.domain.as_str() == host)
        });
        let headers = [&self.user_header, &self.groups_header].map(|name| name.to_lowercase());
        let has_token = |(_, name): &(String, Identity)| state.active_token(name).is_some();

        let rules = [
            (
                owner.is_some()
                    && path.len() <= MAX_URL
                    && path.bytes().all(|byte| byte.is_ascii_graphic()),
                "--sso must be a URL on a domain that a deployment routes",
            ),
            (
                self.login_url
                    .as_ref()
                    .is_none_or(|url| url.starts_with("https://") && url.len() <= MAX_URL),
                "--sso-login must be an https:// URL of at most 512 characters",
            ),
            (
                headers.iter().all(|name| is_dns_label(name, 63)),
                "the name of a header must be letters, digits and hyphens",
            ),
            (
                (1..=MAX_ENTRIES).contains(&self.groups.len()) && self.groups.iter().all(has_token),
                "each --group must name an active token; see `jaco token list`",
            ),
        ];
        Error::unless_all_hold("sso", &rules)?;

        route.path = SIGN_ON_PATH.to_owned();
        route.rules.auth_owner = owner.map(|owner| owner.name.clone());
        route.rules.forward_auth = Some(ForwardAuth {
            host: host.to_owned(),
            port: None,
            path: format!("/{}", path.trim_start_matches('/')),
            headers: headers.into(),
        });
        Ok(route)
    }
}
