//! A route found by `jaco init`, and whether it is safe to publish.

use std::collections::BTreeMap;

use super::keys::{ProxySetting, RouteKeys};
use super::service::StarterService;
use super::text::{is_accepted, is_plain, one_line, scalar};
use crate::values::id::{is_address, is_domain};

/// The suffix of names that resolve to the address that they contain.
pub(super) const TRIAL: &str = ".sslip.io";
const GUESSED: &str = " # a guess: check on which port the service listens";
/// The placeholder for a missing domain, which `jaco validate` rejects.
const NO_DOMAIN: &str = "YOUR-DOMAIN";

#[derive(Clone)]
pub(super) struct StarterRoute<'a> {
    pub(super) service: &'a str,
    pub(super) domain: Option<String>,
    /// The path prefix without a trailing slash, or empty for the entire domain.
    pub(super) path: String,
    /// Set if the proxy's prefix `/admin` also matches `/admin.php`, which the route's does not.
    pub(super) matches_partial_segment: bool,
    /// Traefik selects the matching router with the highest priority, not the longest path.
    pub(super) priority: i64,
    /// Set if the route is withheld, and certainly takes no requests from another in the proxy.
    pub(super) is_isolated: bool,
    pub(super) strip_path: bool,
    /// Set if the proxy does not apply the rules of the route above to this one.
    pub(super) is_public: bool,
    pub(super) keys: RouteKeys,
    pub(super) port: u16,
    /// Set if the proxy takes the port from the image, which `init` does not read.
    pub(super) is_port_guessed: bool,
    pub(super) comment: String,
    pub(super) withheld: Option<Withheld>,
}

/// The reason why a route is commented out.
#[derive(Clone)]
pub(super) enum Withheld {
    /// A route cannot select exactly these requests.
    Unsupported(String),
    /// The proxy may reject some of these requests, so no other route is allowed to serve them.
    Protected(String),
}

impl<'a> StarterRoute<'a> {
    /// Creates the route that a service declares for a proxy.
    pub(super) fn new(service: &'a str, host: &str, port: u16) -> Self {
        let is_valid = is_domain(host.strip_prefix("*.").unwrap_or(host)) || is_address(host);
        let domain = is_valid.then(|| host.to_ascii_lowercase());
        let reason = || match host {
            "" => "it specifies no domain".to_owned(),
            _ => format!("`{host:.100}` is not a domain"),
        };
        Self {
            service,
            withheld: domain.is_none().then(|| Withheld::Unsupported(reason())),
            domain,
            path: String::new(),
            matches_partial_segment: false,
            priority: 0,
            is_isolated: !is_valid && !host.is_empty(),
            strip_path: false,
            is_public: false,
            keys: RouteKeys::default(),
            port,
            is_port_guessed: false,
            comment: "from its labels or variables for a proxy".to_owned(),
        }
    }

    /// Creates the route to `port`, or else to the port that the service probably has.
    pub(super) fn to(service: &StarterService<'a>, host: &str, port: Option<u16>) -> Self {
        Self {
            is_port_guessed: port.is_none(),
            ..Self::new(service.name, host, port.unwrap_or(service.default_port))
        }
    }

    /// Limits the route to a path prefix.
    pub(super) fn below(mut self, path: &str) -> Self {
        if path.is_empty() || path.starts_with('/') && is_plain(path) && path.len() <= 200 {
            path.trim_end_matches('/').clone_into(&mut self.path);
            self.matches_partial_segment = !path.is_empty() && !path.ends_with('/');
            return self;
        }
        self.withhold(Withheld::Unsupported(format!(
            "`{path:.100}` is not a path prefix"
        )))
    }

    pub(super) fn withhold(mut self, reason: impl Into<Option<Withheld>>) -> Self {
        if !matches!(self.withheld, Some(Withheld::Protected(_))) {
            self.withheld = reason.into().or(self.withheld);
        }
        self
    }

    /// Adds a setting, and withholds the route if it cannot be converted safely.
    pub(super) fn with(mut self, setting: &ProxySetting) -> Self {
        let reason = self.keys.add(setting).err();
        self.withhold(reason.map(Withheld::Protected))
    }

    /// Withholds the route if `jaco validate` would reject the combination of its keys.
    pub(super) fn checked(self) -> Self {
        if self.withheld.is_some() || is_accepted(&self.to_yaml()) {
            return self;
        }
        let reason = "a route cannot combine these settings".to_owned();
        self.withhold(Withheld::Protected(reason))
    }

    pub(super) fn to_yaml(&self) -> String {
        let domain = self.domain.as_deref().unwrap_or(NO_DOMAIN);
        let service = scalar(self.service);
        let comment = one_line(&self.comment);
        let mut lines = vec![format!("- domain: {} # {comment}", scalar(domain))];
        let is_redirect = self.keys.has("redirect");
        if !is_redirect {
            lines.push(format!("  service: {service}"));
            let doubt = if self.is_port_guessed { GUESSED } else { "" };
            lines.push(format!("  port: {}{doubt}", self.port));
        }
        if domain.ends_with(TRIAL) {
            lines.push("  tls: off # a trial domain gets no certificate".into());
        } else if domain.ends_with(".localhost") {
            lines.push("  tls: off # this name never leaves the machine".into());
        } else if is_address(domain) {
            lines.push("  # Only this node serves its address. A domain can have several.".into());
        } else if domain.starts_with('*') {
            lines.push("  # Matches one label. Its certificate needs DNS-01 or an import.".into());
        }
        if !self.path.is_empty() {
            lines.push(format!("  path: {}", self.path));
            lines.extend((self.strip_path && !is_redirect).then(|| "  strip_path: true".into()));
            lines.extend(
                self.is_public
                    .then(|| "  public: true # the proxy gives it only its own rules".into()),
            );
        }
        lines.extend(self.keys.lines().iter().map(|line| format!("  {line}")));
        let mut indent = "  ";
        if let Some(sentence) = self.why_withheld() {
            lines.insert(0, sentence);
            indent = "  # ";
        }
        lines.iter().flat_map(|line| [indent, line, "\n"]).collect()
    }

    /// Returns a sentence with the reason, if the route is commented out.
    pub(super) fn why_withheld(&self) -> Option<String> {
        let (Withheld::Unsupported(reason) | Withheld::Protected(reason)) =
            self.withheld.as_ref()?;

        Some(format!(
            "No route to {}: {}.",
            scalar(self.service),
            one_line(reason)
        ))
    }
}

/// Marks the routes that would otherwise need the rules of a guarded route of their domain.
pub(super) fn mark_public(routes: &mut [StarterRoute<'_>]) {
    let mut guarded: BTreeMap<Option<String>, Vec<StarterRoute<'_>>> = BTreeMap::new();
    for route in routes
        .iter()
        .filter(|route| route.withheld.is_none() && route.keys.is_guarded())
    {
        guarded
            .entry(route.domain.clone())
            .or_default()
            .push(route.clone());
    }

    for route in routes
        .iter_mut()
        .filter(|route| !route.keys.has("redirect"))
    {
        route.is_public = guarded
            .get(&route.domain)
            .into_iter()
            .flatten()
            .any(|other| {
                let rest = route.path.strip_prefix(&other.path);
                let is_reached = rest.is_some_and(|rest| rest.starts_with('/'))
                    || route.strip_path && route.service == other.service;

                is_reached && route.keys.missing_guard(&other.keys).is_some()
            });

        // The proxy also protects a path only on the domain of its router.
        route.is_public |= !route.keys.is_guarded()
            && guarded.values().flatten().any(|other| {
                other.domain != route.domain
                    && other.service == route.service
                    && !other.path.is_empty()
                    && other.path.starts_with(&route.path)
            });
    }
}
