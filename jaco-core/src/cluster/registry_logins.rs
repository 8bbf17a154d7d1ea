//! Credentials for private registries: registry names, and the choice of credentials for an image.

use std::fmt;
use std::time::Duration;

use imbl::OrdMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error::{Error, ErrorCode};
use crate::id::Identity;
use crate::shell::Suggestion;
use crate::time::Timestamp;

/// The default registry for images without a registry host.
const DOCKER_HUB: &str = "docker.io";

/// Other hostnames of Docker Hub.
const HUB_ALIASES: [&str; 3] = ["index.docker.io", "registry-1.docker.io", "hub.docker.com"];

/// Maximum length of a username, in bytes.
const MAX_USERNAME: usize = 255;

/// Maximum length of a password, in bytes. Some registries use entire key files as passwords.
const MAX_PASSWORD: usize = 16 << 10;

/// All registry credentials of the cluster.
pub type RegistryCredentials = OrdMap<RegistryName, RegistryCredential>;

/// A registry, as `host[:port][/namespace]` in lower case and without a scheme.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub struct RegistryName(String);

/// The login for a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryCredential {
    pub username: String,
    /// Encrypted with the state key under [`RegistryName::record`] and hex-encoded.
    pub password_sealed: String,
    pub updated_at: Timestamp,
    pub by: Identity,
}

impl RegistryName {
    /// Parses and normalizes user input, such as `https://Registry.example:5000/team/`.
    ///
    /// # Errors
    ///
    /// `validation_failed` if the text is not a registry.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let lower = text.trim().to_ascii_lowercase();
        let schemes = ["https://", "http://"];
        let name = schemes.iter().find_map(|it| lower.strip_prefix(it));
        let name = name.unwrap_or(&lower);
        let end = name.find(['?', '#']).unwrap_or(name.len());
        let name = name[..end].trim_end_matches('/');
        let (host, namespace) = name.split_once('/').unwrap_or((name, ""));
        let is_plain = |part: &str| {
            let plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
            part.starts_with(|c: char| c.is_ascii_alphanumeric()) && part.chars().all(plain)
        };
        let (address, port) = host.split_once(':').unwrap_or((host, "443"));
        let is_valid = is_host(host)
            && is_plain(address)
            && port.parse::<u16>().is_ok_and(|port| port > 0)
            && (namespace.is_empty() || namespace.split('/').all(is_plain));
        if !is_valid {
            let message = format!(
                "{text:?} is not a registry; expected <host>[:<port>][/<namespace>], such as \
                 registry.example:5000, or docker.io for Docker Hub"
            );
            return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "registry"));
        }
        // `https://index.docker.io/v1/` is how other tools store a login to Docker Hub.
        let namespace = match namespace {
            "v1" | "v2" => "",
            namespace => namespace,
        };
        Ok(Self::of(host, namespace))
    }

    fn of(host: &str, path: &str) -> Self {
        let host = if HUB_ALIASES.contains(&host) {
            DOCKER_HUB
        } else {
            host
        };
        match path {
            "" => Self(host.to_owned()),
            path => Self(format!("{host}/{path}")),
        }
    }

    /// Returns the repository of an image, including its registry.
    fn of_image(image: &str) -> Self {
        let name = image.split_once('@').map_or(image, |(name, _)| name);
        let last = name.rfind('/').map_or(0, |slash| slash + 1);
        let tag = name[last..].find(':').map(|colon| last + colon);
        let name = name[..tag.unwrap_or(name.len())].to_ascii_lowercase();
        match name.split_once('/') {
            Some((host, path)) if is_host(host) => Self::of(host, path),
            Some(_) => Self::of(DOCKER_HUB, &name),
            None => Self::of(DOCKER_HUB, &format!("library/{name}")),
        }
    }

    /// Returns the `host[:port]` part.
    pub fn host(&self) -> &str {
        self.0.split_once('/').map_or(&self.0, |(host, _)| host)
    }

    /// Returns the server address that Docker uses for this registry.
    pub fn server(&self) -> &str {
        match self.host() {
            DOCKER_HUB => "https://index.docker.io/v1/",
            host => host,
        }
    }

    /// Returns the record name under which the password is encrypted.
    pub fn record(&self) -> String {
        format!("registry {self}")
    }

    fn has(&self, repository: &Self) -> bool {
        let rest = repository.0.strip_prefix(&self.0);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl fmt::Display for RegistryName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns true if the first component of an image name is a host, using Docker's heuristic.
fn is_host(part: &str) -> bool {
    part.contains(['.', ':']) || part == "localhost"
}

/// Validates the username and password of a registry login.
///
/// # Errors
///
/// `validation_failed`.
pub fn check_login(username: &str, password: &str) -> Result<(), Error> {
    let refused = |field: &str, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    let is_name = !username.is_empty() && username.len() <= MAX_USERNAME;
    if !is_name || username.chars().any(char::is_control) {
        let message =
            format!("username must be 1 to {MAX_USERNAME} bytes, without control characters");
        return refused("username", message);
    }
    if password.is_empty() || password.len() > MAX_PASSWORD {
        return refused(
            "password",
            format!("password must be 1 to {MAX_PASSWORD} bytes"),
        );
    }
    Ok(())
}

/// Error texts with which registries and Docker report that an image may be private.
const PRIVATE: [&str; 4] = [
    "unauthorized",
    "denied",
    "authentication required",
    "no basic auth",
];

/// Error texts of registries and engines for an unknown tag or repository, or an impossible name.
const UNKNOWN_IMAGE: [&str; 3] = [
    "manifest unknown",
    "name unknown",
    "invalid reference format",
];
/// The parts of the engine's text for a registry with its own error code, such as Harbor.
const NOT_FOUND: [&str; 2] = ["unknown: ", " not found"];
const RATE_LIMIT: [&str; 3] = ["toomanyrequests", "too many requests", "rate limit"];

const MAX_RETRY_DELAY: Duration = Duration::from_secs(30 * 60);

/// The reason why a registry did not resolve a tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RegistryFault {
    Missing,
    Denied,
    /// The cluster has used up its quota.
    Limited,
    #[serde(other)]
    Unreachable,
}

impl RegistryFault {
    /// Classifies the error of an engine, which passes on only the registry's text.
    pub(crate) fn of(error: &str) -> Self {
        let error = error.to_ascii_lowercase();
        let has = |phrases: &[&str]| phrases.iter().any(|phrase| error.contains(phrase));

        if has(&UNKNOWN_IMAGE) || NOT_FOUND.iter().all(|part| error.contains(part)) {
            Self::Missing
        } else if has(&RATE_LIMIT) {
            Self::Limited
        } else if has(&PRIVATE) || has(&["forbidden"]) {
            Self::Denied
        } else {
            Self::Unreachable
        }
    }

    /// Returns the time between two lookups, once the fault has lasted for `age`.
    pub(crate) fn retry_delay(self, age: Duration) -> Duration {
        let delay = match self {
            Self::Missing | Self::Unreachable => age / 10,
            Self::Denied => age / 2,
            Self::Limited => age.max(MAX_RETRY_DELAY / 6),
        };

        delay.min(MAX_RETRY_DELAY)
    }
}

/// Appends a login hint to a pull error if it suggests that the image is private.
pub fn with_login_hint(image: &str, reason: &str) -> String {
    let message = reason.to_ascii_lowercase();
    if PRIVATE.iter().any(|words| message.contains(words)) {
        let repository = RegistryName::of_image(image);
        let login = Suggestion::new("jaco registry login").arg(repository.host());
        format!("{reason}; if it is private: {login}")
    } else {
        reason.to_owned()
    }
}

/// Selects the credentials for an image: those with the longest matching registry prefix.
pub fn credential<'a>(
    all: &'a RegistryCredentials,
    image: &str,
) -> Option<(&'a RegistryName, &'a RegistryCredential)> {
    let repository = RegistryName::of_image(image);

    all.iter()
        .filter(|(name, _)| name.has(&repository))
        .max_by_key(|(name, _)| name.0.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_of_six_hours_stay_within_a_quota_of_100() {
        for (error, fault) in [
            ("manifest unknown", RegistryFault::Missing),
            ("unknown: artifact a/b:1 not found", RegistryFault::Missing),
            ("denied: token has expired", RegistryFault::Denied),
            ("429 Too Many Requests", RegistryFault::Limited),
            ("connection refused", RegistryFault::Unreachable),
        ] {
            let next =
                |age: &Duration| Some(*age + fault.retry_delay(*age).max(Duration::from_secs(60)));
            let lookups = std::iter::successors(Some(Duration::ZERO), next);

            assert_eq!(RegistryFault::of(error), fault);
            assert!(lookups.take_while(|age| age.as_secs() < 6 * 3_600).count() < 100);
        }
    }

    #[test]
    fn auth_error_suggests_registry_login() {
        let message = with_login_hint("r.example:5000/web:1", "Get x: no basic auth credentials");
        assert!(
            message.ends_with("`jaco registry login r.example:5000`"),
            "{message}"
        );
        let message = with_login_hint("us/web", "pull access denied for us/web");
        assert!(
            message.ends_with("`jaco registry login docker.io`"),
            "{message}"
        );
        assert_eq!(
            with_login_hint("web", "manifest unknown"),
            "manifest unknown"
        );
    }

    fn named(text: &str) -> String {
        RegistryName::parse(text).map_or("refused".to_owned(), |name| name.to_string())
    }

    #[test]
    fn registry_spellings_are_normalized() {
        for (text, name) in [
            ("registry.example", "registry.example"),
            (
                "https://Registry.Example:5000/Team/?a=b",
                "registry.example:5000/team",
            ),
            ("http://localhost:5000/", "localhost:5000"),
            ("https://index.docker.io/v1/", "docker.io"),
            ("docker.io/team", "docker.io/team"),
            ("ghcr.io//", "ghcr.io"),
        ] {
            assert_eq!(named(text), name);
            assert_eq!(named(name), name, "canonical names stay");
        }
        for text in [
            "", "/", "team", "a b.c", "https://", "x.y:0", "x.y:port", "x.y/a//b", "..", "-x.y",
            "x.y/../z", "user@x.y",
        ] {
            assert_eq!(named(text), "refused", "{text:?}");
        }
    }

    #[test]
    fn login_serves_only_its_prefix_and_the_longest_wins() {
        let credentials = |names: &[&str]| -> RegistryCredentials {
            let one = |name: &&str| {
                let credential = RegistryCredential {
                    username: (*name).to_owned(),
                    password_sealed: String::new(),
                    updated_at: Timestamp(0),
                    by: Identity::local(),
                };
                (RegistryName::parse(name).unwrap(), credential)
            };
            names.iter().map(one).collect()
        };
        let chosen = |all: &[&str], image: &str| {
            let all = credentials(all);
            credential(&all, image).map(|(_, it)| it.username.clone())
        };
        let all = ["r.example", "r.example/team", "r.example/team/web"];
        for (image, user) in [
            ("r.example/other/x:1", "r.example"),
            ("r.example/team/db", "r.example/team"),
            ("r.example/team/web:1", "r.example/team/web"),
            ("r.example/team/web@sha256:00", "r.example/team/web"),
            ("r.example/team/website", "r.example/team"),
            ("R.example/teams/x", "r.example"),
        ] {
            assert_eq!(chosen(&all, image).as_deref(), Some(user), "{image}");
        }
        for image in ["web", "team/web", "r.example:5000/web", "s.example/web"] {
            assert_eq!(chosen(&all, image), None, "{image}");
        }
        let lone = ["r.example/team", "docker.io/us"];
        assert_eq!(chosen(&lone, "r.example/x"), None);
        assert_eq!(chosen(&lone, "web:1"), None);
        let two = ["r.example/a", "r.example/b"];
        assert_eq!(chosen(&two, "r.example/c/x"), None);
        assert_eq!(
            chosen(&["docker.io"], "us/web").as_deref(),
            Some("docker.io")
        );
    }
}
