//! The optional keys of a generated route, collected from the settings of a proxy.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::service::StarterService;
use super::text::{flow, is_accepted, one_line, scalar};
use crate::values::web_url::WebUrl;

/// The keys that decide which clients reach the service.
const GUARDS: [&str; 3] = ["allow", "basic_auth", "forward_auth"];
pub(super) const REQUEST_HEADERS: &str = "request_headers";
pub(super) const RESPONSE_HEADERS: &str = "response_headers";
/// The keys that have no meaning on a route that only redirects.
const FORWARDING: [&str; 4] = ["max_body", REQUEST_HEADERS, "sticky", "upstream_tls"];
/// Maximum size of a route's settings in bytes, since many routes can refer to one label.
const MAX_SIZE: usize = 8_192;

/// A setting of a proxy, in terms of `jaco.yaml`.
#[derive(Clone)]
pub(super) enum ProxySetting {
    /// A key and its value in YAML.
    Key(&'static str, String),
    /// An entry of `request_headers` or `response_headers`.
    Header {
        key: &'static str,
        name: String,
        value: String,
    },
    /// The name of a setting that has no equivalent and restricts nothing.
    Dropped(String),
    /// The reason why a setting that may restrict access has no equivalent.
    Unconvertible(String),
}

impl ProxySetting {
    /// Creates a key, unless `jaco validate` would reject its value.
    pub(super) fn key(key: &'static str, value: &Value) -> Option<Self> {
        let value = flow(value)?;
        let target = match key {
            "redirect" => "",
            _ => "service: a, port: 80, ",
        };
        let route = format!("- {{domain: a.invalid, {target}{key}: {value}}}");
        is_accepted(&route).then_some(Self::Key(key, value))
    }

    /// Creates a header that is set, or removed if `value` is empty.
    pub(super) fn header(key: &'static str, name: &str, value: &str) -> Option<Self> {
        Self::key(key, &json!({name: value})).map(|_| Self::Header {
            key,
            name: name.to_owned(),
            value: value.to_owned(),
        })
    }

    /// Creates a redirect to an absolute URL. If the request's path and query are appended to it,
    /// `route_path` is the path of the route.
    pub(super) fn redirect(
        url: &str,
        route_path: Option<&str>,
        is_permanent: bool,
    ) -> Option<Self> {
        let parts = WebUrl::split(url).filter(|_| !url.contains(['$', '*']))?;
        let has_path = !parts.path.is_empty();
        let to = match (route_path, has_path) {
            (Some(path), true) => format!("{url}{path}/*"),
            (None, false) => format!("{url}/"),
            _ => url.to_owned(),
        };
        let value = if is_permanent {
            json!(to)
        } else {
            json!({"to": to, "permanent": false})
        };
        Self::key("redirect", &value)
    }

    /// Creates forward authentication, if `url` points to one of `services`.
    pub(super) fn forward_auth(
        url: &str,
        headers: &[&str],
        services: &[StarterService<'_>],
    ) -> Option<Self> {
        let host = url.strip_prefix("http://")?.split([':', '/']).next()?;
        let service = services.iter().find(|service| service.name == host)?;
        let value = json!({"url": url, "headers": headers});
        Self::key("forward_auth", &value).filter(|_| service.has_addresses())
    }

    pub(super) fn upstream_tls() -> Self {
        Self::Key("upstream_tls", "true".to_owned())
    }

    pub(super) fn dropped(name: &str) -> Self {
        Self::Dropped(format!("{name:.100}"))
    }

    /// Creates the setting for a middleware or directive that has no exact equivalent.
    pub(super) fn unconvertible(what: &str) -> Self {
        Self::Unconvertible(format!(
            "{what} may restrict access, and JACO's ingress has no exact equivalent"
        ))
    }

    pub(super) fn is_key(&self, name: &str) -> bool {
        matches!(self, Self::Key(key, _) if *key == name)
    }

    fn size(&self) -> usize {
        match self {
            Self::Header { name, value, .. } => name.len() + value.len(),
            Self::Key(_, text) | Self::Dropped(text) | Self::Unconvertible(text) => text.len(),
        }
    }
}

/// The optional keys of one route.
#[derive(Clone, Default)]
pub(super) struct RouteKeys {
    values: BTreeMap<&'static str, String>,
    /// The lines of headers, by key and lower-case name.
    headers: BTreeMap<&'static str, BTreeMap<String, String>>,
    pub(super) dropped: BTreeSet<String>,
    /// Set if a setting that may restrict access has no key.
    pub(super) lacks_guard: bool,
    size: usize,
}

impl RouteKeys {
    /// Adds a setting that the proxy applies to a request after the previous ones.
    ///
    /// # Errors
    ///
    /// Returns the reason if the route would then admit requests that the proxy may reject.
    pub(super) fn add(&mut self, setting: &ProxySetting) -> Result<(), String> {
        self.size += setting.size();
        if self.size > MAX_SIZE {
            return Err(format!("its settings exceed {MAX_SIZE} bytes"));
        }
        match setting {
            ProxySetting::Key(key, value) => return self.set(key, value),
            ProxySetting::Header { key, name, value } => {
                let line = format!("{}: {}", scalar(name), scalar(value));
                let headers = self.headers.entry(key).or_default();
                let name = name.to_ascii_lowercase();
                // A response passes the settings in reverse order.
                if *key == REQUEST_HEADERS || !headers.contains_key(&name) {
                    headers.insert(name, line);
                }
            }
            ProxySetting::Dropped(name) => self.dropped.extend([name.clone()]),
            ProxySetting::Unconvertible(reason) => {
                self.lacks_guard = true;
                return Err(reason.clone());
            }
        }
        Ok(())
    }

    fn set(&mut self, key: &'static str, value: &str) -> Result<(), String> {
        if self.values.entry(key).or_insert_with(|| value.to_owned()) != value {
            if GUARDS.contains(&key) {
                return Err(format!("it needs `{key}` twice"));
            }
            self.dropped.insert(format!("a second {key}"));
        }
        match key {
            "forward_auth" if self.headers.contains_key(REQUEST_HEADERS) => {
                Err("it changes request headers before forward authentication".to_owned())
            }
            "redirect" if self.has("forward_auth") => {
                Err("it redirects after forward authentication".to_owned())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.values.contains_key(key)
    }

    /// Returns true if these keys restrict who reaches the service.
    pub(super) fn is_guarded(&self) -> bool {
        GUARDS.iter().any(|key| self.has(key))
    }

    /// Returns a key that restricts access in `other`, and is missing or different here.
    pub(super) fn missing_guard(&self, other: &Self) -> Option<&'static str> {
        let mut guards = GUARDS.into_iter().filter(|key| other.has(key));
        guards.find(|key| self.values.get(key) != other.values.get(key))
    }

    /// Returns true if `basic_auth` refers to the cluster secret `name`.
    pub(super) fn uses_secret(&self, name: &str) -> bool {
        let value = self.values.get("basic_auth");
        value.is_some_and(|it| it.split([' ', ',', '{', '}']).any(|word| word == name))
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let applies = |key: &str| !(self.has("redirect") && FORWARDING.contains(&key));
        for (key, value) in self.values.iter().filter(|(key, _)| applies(key)) {
            let comment = match *key {
                "basic_auth" => " # `jaco secret set` it to lines of user:hash, with $ for $$",
                _ => "",
            };
            lines.push(format!("{key}: {value}{comment}"));
        }
        for (key, headers) in self.headers.iter().filter(|(key, _)| applies(key)) {
            lines.push(format!("{key}:"));
            lines.extend(headers.values().map(|line| format!("  {line}")));
        }
        lines.extend(
            (self.dropped.iter()).map(|name| format!("# Not converted: {}", one_line(name))),
        );
        lines
    }
}
