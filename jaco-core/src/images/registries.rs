//! Credentials for private registries (spec 10): what a registry's name means, and which
//! credentials an image is pulled with.

use std::fmt;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::error::{Error, ErrorCode};
use crate::id::Identity;
use crate::time::Timestamp;

/// The registry of images whose name begins with none.
const DOCKER_HUB: &str = "docker.io";

/// Other names for it.
const HUB_ALIASES: [&str; 3] = ["index.docker.io", "registry-1.docker.io", "hub.docker.com"];

/// Bytes of a user's name.
const MAX_USERNAME: usize = 255;

/// Bytes of a password: some registries take whole key files.
const MAX_PASSWORD: usize = 16 << 10;

/// All credentials of the cluster.
pub type RegistryCredentials = OrdMap<RegistryName, RegistryCredential>;

/// `host[:port][/namespace]` in lower case, without a scheme.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RegistryName(String);

/// A user of a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryCredential {
    pub username: String,
    /// Sealed with the state key under [`RegistryName::record`]; hex.
    pub password_sealed: String,
    pub updated_at: Timestamp,
    pub by: Identity,
}

impl RegistryName {
    /// Reads what a person writes, such as `https://Registry.example:5000/team/`.
    ///
    /// # Errors
    /// `validation_failed` for text that names no registry.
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
                "{text:?} is no registry: write <host>[:<port>][/<namespace>], such as \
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

    /// The repository of an image, with its registry.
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

    /// `host[:port]`.
    pub fn host(&self) -> &str {
        self.0.split_once('/').map_or(&self.0, |(host, _)| host)
    }

    /// The address under which an engine knows the registry.
    pub fn server(&self) -> &str {
        match self.host() {
            DOCKER_HUB => "https://index.docker.io/v1/",
            host => host,
        }
    }

    /// The name that the password is sealed under.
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

/// Whether the first part of an image's name is a host, as engines tell it from a namespace.
fn is_host(part: &str) -> bool {
    part.contains(['.', ':']) || part == "localhost"
}

/// Refuses what can be no login.
///
/// # Errors
/// `validation_failed`.
pub fn check_login(username: &str, password: &str) -> Result<(), Error> {
    let refused = |field: &str, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    let is_name = !username.is_empty() && username.len() <= MAX_USERNAME;
    if !is_name || username.chars().any(char::is_control) {
        let message =
            format!("a username has 1 to {MAX_USERNAME} bytes, without control characters");
        return refused("username", message);
    }
    if password.is_empty() || password.len() > MAX_PASSWORD {
        return refused(
            "password",
            format!("a password has 1 to {MAX_PASSWORD} bytes"),
        );
    }
    Ok(())
}

/// How registries and engines say that an image is not for everybody.
const PRIVATE: [&str; 4] = [
    "unauthorized",
    "denied",
    "authentication required",
    "no basic auth",
];

/// Why a registry did not give an image, with the command that may help.
pub fn explained(image: &str, reason: &str) -> String {
    let said = reason.to_ascii_lowercase();
    if PRIVATE.iter().any(|words| said.contains(words)) {
        let repository = RegistryName::of_image(image);
        format!(
            "{reason}; if it is private: `jaco registry login {}`",
            repository.host()
        )
    } else {
        reason.to_owned()
    }
}

/// What an image is pulled with: the longest registry name that its own begins with, else the only
/// one on its host.
pub fn credential<'a>(
    all: &'a RegistryCredentials,
    image: &str,
) -> Option<(&'a RegistryName, &'a RegistryCredential)> {
    let repository = RegistryName::of_image(image);
    let on_host = || {
        all.iter()
            .filter(|(name, _)| name.host() == repository.host())
    };
    let longest = on_host()
        .filter(|(name, _)| name.has(&repository))
        .max_by_key(|(name, _)| name.0.len());
    let only = || {
        let mut all = on_host();
        all.next().filter(|_| all.next().is_none())
    };
    longest.or_else(only)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_command_that_helps() {
        let said = explained("r.example:5000/web:1", "Get x: no basic auth credentials");
        assert!(
            said.ends_with("`jaco registry login r.example:5000`"),
            "{said}"
        );
        let said = explained("us/web", "pull access denied for us/web");
        assert!(said.ends_with("`jaco registry login docker.io`"), "{said}");
        assert_eq!(explained("web", "manifest unknown"), "manifest unknown");
    }

    fn named(text: &str) -> String {
        RegistryName::parse(text).map_or("refused".to_owned(), |name| name.to_string())
    }

    #[test]
    fn spellings_of_one_registry_are_one_name() {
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
    fn the_longest_prefix_wins_and_a_lone_credential_serves_its_host() {
        let credentials = |names: &[&str]| -> RegistryCredentials {
            let one = |name: &&str| {
                let credential = RegistryCredential {
                    username: (*name).to_owned(),
                    password_sealed: String::new(),
                    updated_at: Timestamp(0),
                    by: Identity::new("local"),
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
        assert_eq!(
            chosen(&lone, "r.example/x").as_deref(),
            Some("r.example/team")
        );
        assert_eq!(chosen(&lone, "web:1").as_deref(), Some("docker.io/us"));
        let two = ["r.example/a", "r.example/b"];
        assert_eq!(chosen(&two, "r.example/c/x"), None);
        assert_eq!(
            chosen(&["docker.io"], "us/web").as_deref(),
            Some("docker.io")
        );
    }
}
