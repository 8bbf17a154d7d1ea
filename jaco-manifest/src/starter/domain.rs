//! Finds the service and port for the domain that `jaco init --domain` was given.

use super::route::{StarterRoute, Withheld};
use super::service::{StarterService, last_number};
use crate::compose::{is_loopback_port, tcp_port};
use crate::spec::RouteSpec;
use crate::yaml::YamlNode;

/// The usual ports of SSH, mail, DNS, databases and brokers, which do not speak HTTP.
const NOT_HTTP: [u16; 18] = [
    22, 25, 53, 110, 143, 465, 587, 993, 995, 1433, 1883, 3306, 5432, 5672, 6379, 9092, 11211,
    27017,
];
/// The names of tools for administrators, which are published next to a site.
const TOOLS: [&str; 10] = [
    "adminer",
    "dozzle",
    "flower",
    "mailhog",
    "mailpit",
    "mongo-express",
    "pgadmin4",
    "phpmyadmin",
    "portainer-ce",
    "redis-commander",
];
/// Maximum number of routes that are suggested as comments.
const MAX_SUGGESTIONS: usize = 20;

/// The value of `--domain`: `<domain>` or `<domain>=<service>:<port>`.
#[derive(Clone, Copy, Debug)]
pub struct DomainChoice<'a> {
    pub(super) domain: &'a str,
    pub(super) upstream: Option<(&'a str, u16)>,
}

impl<'a> DomainChoice<'a> {
    /// Parses the value. Returns `None` if the text after `=` is not a service and a port.
    pub fn parse(text: &'a str) -> Option<Self> {
        let Some((domain, upstream)) = text.split_once('=') else {
            return Some(Self {
                domain: text,
                upstream: None,
            });
        };

        let (service, port) = upstream.rsplit_once(':')?;
        let port = port.parse().ok().filter(|port| *port > 0)?;
        Some(Self {
            domain,
            upstream: Some((service, port)),
        })
    }

    /// Returns the domain, which is not validated.
    pub fn domain(self) -> &'a str {
        self.domain
    }

    /// Returns true if `route` has the domain, and the service and port if the value names them.
    pub fn matches(self, route: &RouteSpec) -> bool {
        let upstream = (route.service.as_str(), route.port);

        route.domain.as_str().eq_ignore_ascii_case(self.domain)
            && self.upstream.is_none_or(|chosen| chosen == upstream)
    }

    /// Returns the service, if the value names one.
    pub(crate) fn service(self) -> Option<&'a str> {
        self.upstream.map(|(service, _)| service)
    }

    /// Returns the route that the value describes, if it names a service.
    ///
    /// It keeps the restrictions of the routes that are `declared` for a proxy.
    pub(super) fn route(self, declared: &[StarterRoute<'a>]) -> Option<StarterRoute<'a>> {
        let (service, port) = self.upstream?;
        let new = StarterRoute::new(service, self.domain, port);
        let own = || {
            declared
                .iter()
                .filter(|route| route.service == service && !route.keys.has("redirect"))
        };

        let replaced = own().find(|route| route.domain == new.domain && route.path.is_empty());
        let route = replaced.cloned().unwrap_or_else(|| {
            let is_restricted = own().any(|route| {
                route.keys.is_guarded() || matches!(route.withheld, Some(Withheld::Protected(_)))
            });
            let reason = "the proxy may restrict access to it, as its other routes show";
            new.withhold(is_restricted.then(|| Withheld::Protected(reason.to_owned())))
        });

        Some(StarterRoute {
            port,
            is_port_guessed: false,
            comment: "from --domain".to_owned(),
            ..route
        })
    }
}

/// Returns the routes for a domain if no service publishes port 80 or 443. A single public port
/// gets the route, unless it is a tool's. Otherwise each candidate is commented
/// out, since a wrong guess could expose it.
pub(super) fn guess<'a>(services: &[StarterService<'a>], domain: &str) -> Vec<StarterRoute<'a>> {
    let mut public = Vec::new();
    let mut private = Vec::new();

    for service in services.iter().filter(|service| service.has_addresses()) {
        for entry in service.node.items("ports") {
            let candidates = if is_loopback_port(entry) {
                &mut private
            } else {
                &mut public
            };
            candidates.extend(tcp_port(entry).map(|port| (service.name, port)));
        }

        let exposed = service
            .node
            .items("expose")
            .iter()
            .filter_map(YamlNode::as_text);
        private.extend(
            exposed
                .filter_map(last_number)
                .map(|port| (service.name, port)),
        );
    }

    for candidates in [&mut public, &mut private] {
        candidates.retain(|(_, port)| !NOT_HTTP.contains(port));
        candidates.sort_unstable();
        candidates.dedup();
    }

    let is_tool = |service: &&StarterService<'_>| {
        TOOLS.contains(&service.image_name()) || TOOLS.contains(&service.name)
    };
    let tools = Vec::from_iter(services.iter().filter(is_tool).map(|service| service.name));
    let has_rival = |name: &str| tools.contains(&name) && tools.len() < services.len();

    let (candidates, reason) = match public[..] {
        [(service, port)] if !has_rival(service) => {
            return vec![StarterRoute {
                comment: "the only published port that may serve HTTP".to_owned(),
                ..StarterRoute::new(service, domain, port)
            }];
        }
        [] => (private, "is not published to other hosts"),
        [_] => ([public, private].concat(), "may not be that of the site"),
        _ => (public, "is one of several published ports"),
    };

    candidates
        .into_iter()
        .take(MAX_SUGGESTIONS)
        .map(|(service, port)| StarterRoute {
            comment: "remove the comment signs to use this route".to_owned(),
            withheld: Some(Withheld::Protected(format!("port {port} {reason}"))),
            ..StarterRoute::new(service, domain, port)
        })
        .collect()
}
