//! A route found by `jaco init`, and whether it is safe to publish.

use std::collections::{BTreeMap, BTreeSet};

use crate::manifest::jaco::is_domain;

/// The suffix of names that resolve to the address that they contain.
pub(super) const TRIAL: &str = ".sslip.io";
/// The beginning of the comment above a route that is commented out.
pub(super) const WITHHELD: &str = "No route to ";
/// The placeholder for a missing domain, which `jaco validate` rejects.
const NO_DOMAIN: &str = "YOUR-DOMAIN";

#[derive(Clone)]
pub(super) struct StarterRoute<'a> {
    pub(super) service: &'a str,
    pub(super) domain: Option<String>,
    /// The path prefix without a trailing slash, or empty for the entire domain.
    pub(super) path: String,
    pub(super) strip_path: bool,
    pub(super) port: u16,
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
        let domain = is_domain(host).then(|| host.to_ascii_lowercase());
        let reason = || match host {
            "" => "it specifies no domain".to_owned(),
            _ => format!("`{host:.100}` is not a single domain"),
        };
        Self {
            service,
            withheld: domain.is_none().then(|| Withheld::Unsupported(reason())),
            domain,
            path: String::new(),
            strip_path: false,
            port,
            comment: "from its labels or variables for a proxy".to_owned(),
        }
    }

    /// Limits the route to a path prefix.
    pub(super) fn below(mut self, path: &str) -> Self {
        if path.is_empty() || path.starts_with('/') && is_plain(path) && path.len() <= 200 {
            path.trim_end_matches('/').clone_into(&mut self.path);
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

    pub(super) fn to_yaml(&self) -> String {
        let domain = self.domain.as_deref().unwrap_or(NO_DOMAIN);
        let service = scalar(self.service);
        let mut lines = vec![
            format!("- domain: {domain} # {}", one_line(&self.comment)),
            format!("  service: {service}"),
            format!("  port: {}", self.port),
        ];
        if domain.ends_with(TRIAL) {
            lines.push("  tls: off # a trial domain gets no certificate".into());
        }
        if !self.path.is_empty() {
            lines.push(format!("  path: {}", self.path));
            lines.extend(self.strip_path.then(|| "  strip_path: true".into()));
        }
        let mut indent = "  ";
        if let Some(Withheld::Unsupported(reason) | Withheld::Protected(reason)) = &self.withheld {
            lines.insert(0, format!("{WITHHELD}{service}: {}.", one_line(reason)));
            indent = "  # ";
        }
        lines.iter().flat_map(|line| [indent, line, "\n"]).collect()
    }

    /// Returns true if this route would serve requests that are meant for a protected route.
    fn bypasses(&self, protected: &Self) -> bool {
        if self.service != protected.service {
            return (&self.domain, &self.path) == (&protected.domain, &protected.path);
        }
        protected.domain.is_none() || protected.path.starts_with(&self.path)
    }
}

/// Withholds routes that would bypass a protected one, and keeps one for each domain and path.
pub(super) fn reconcile<'a>(routes: &[StarterRoute<'a>]) -> Vec<StarterRoute<'a>> {
    let mut protected: BTreeMap<_, Vec<&StarterRoute<'_>>> = BTreeMap::new();
    for route in routes {
        if matches!(route.withheld, Some(Withheld::Protected(_))) {
            protected.entry(&route.domain).or_default().push(route);
        }
    }
    let checked = routes.iter().map(|route| {
        let near = [&route.domain, &None]
            .into_iter()
            .filter_map(|it| protected.get(it));
        let bypassed = near.flatten().find(|other| route.bypasses(other));
        route
            .clone()
            .withhold(bypassed.and_then(|other| other.withheld.clone()))
    });
    let mut routes: Vec<StarterRoute<'_>> = checked.collect();
    routes.sort_by_key(|route| route.withheld.is_some());
    // The same host usually has a router for HTTP and one for HTTPS.
    let mut places = BTreeSet::new();
    routes.retain(|route| {
        let service = route.withheld.as_ref().map(|_| route.service);
        places.insert((route.domain.clone(), route.path.clone(), service))
    });
    routes
}

/// Formats `text` as a YAML scalar.
pub(super) fn scalar(text: &str) -> String {
    if is_plain(text) && !text.starts_with('-') && !text.eq_ignore_ascii_case("null") {
        return text.to_owned();
    }
    serde_json::Value::from(one_line(text)).to_string()
}

fn is_plain(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-_/~".contains(&byte))
}

/// Replaces characters that would let a label break out of a comment line.
fn one_line(text: &str) -> String {
    let is_special =
        |c: char| c.is_control() || c.is_whitespace() || ('\u{feff}'..='\u{ffff}').contains(&c);
    text.replace(is_special, " ")
}
