//! Moves the users of basic authentication to cluster secrets, so that `jaco.yaml` has no hashes.

use serde_json::json;

use super::keys::ProxySetting;
use super::text::{deployment_name, one_line};
use crate::values::shell;

/// The hashes that both the proxies and the ingress verify.
const HASHES: [&str; 5] = ["$2a$", "$2b$", "$2y$", "$apr1$", "{SHA}"];
/// Maximum length of a secret's name, before the number that makes it unique.
const MAX_NAME: usize = 56;

/// A cluster secret that a generated route needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StarterSecret {
    /// The name that `basic_auth` refers to.
    pub name: String,
    /// The POSIX shell command that sets it. It may contain password hashes.
    pub command: String,
}

/// The secrets of one deployment.
pub(super) struct LoginSecrets<'a> {
    deployment: &'a str,
    pub(super) secrets: Vec<StarterSecret>,
}

impl<'a> LoginSecrets<'a> {
    pub(super) fn new(deployment: &'a str) -> Self {
        Self {
            deployment,
            secrets: Vec::new(),
        }
    }

    /// Returns `basic_auth` for entries of the form `user:hash`.
    pub(super) fn with_users(&mut self, name: &str, users: &[&str], realm: &str) -> ProxySetting {
        // The ingress would accept the remains of a hash whose `$` were interpolated as a password.
        let is_hashed = |user: &&str| {
            let (name, hash) = user.split_once(':').unwrap_or_default();
            !name.is_empty() && HASHES.iter().any(|prefix| hash.starts_with(prefix))
        };
        if users.is_empty() || !users.iter().all(is_hashed) {
            return ProxySetting::Unconvertible(format!(
                "the users of `{name:.100}` need bcrypt, apr1 or SHA-1 hashes, with $$ for each $"
            ));
        }
        let users: Vec<String> = users.iter().map(|user| shell_word(user)).collect();
        self.add(name, realm, |secret| {
            let users = users.join(" ");
            format!("printf '%s\\n' {users} | jaco secret set {secret}")
        })
    }

    /// Returns `basic_auth` for a file in htpasswd format.
    pub(super) fn with_file(&mut self, name: &str, path: &str, realm: &str) -> ProxySetting {
        self.add(name, realm, |secret| {
            format!("jaco secret set {secret} {}", shell_word(path))
        })
    }

    fn add(&mut self, name: &str, realm: &str, command: impl Fn(&str) -> String) -> ProxySetting {
        let suffix = deployment_name(name).unwrap_or_else(|| "users".to_owned());
        let mut secret = format!("{}-{suffix}", self.deployment);
        secret.truncate(MAX_NAME);
        // Different names can have the same sanitized form, which never contains a dot.
        if self.secrets.iter().any(|other| other.name == secret) {
            secret = format!("{secret}.{}", self.secrets.len() + 1);
        }
        let with_realm = json!({"secret": secret, "realm": realm});
        let setting = ProxySetting::key("basic_auth", &with_realm)
            .filter(|_| !realm.is_empty())
            .or_else(|| ProxySetting::key("basic_auth", &json!(secret)));
        self.secrets.push(StarterSecret {
            command: command(&secret),
            name: secret,
        });
        setting.unwrap_or_else(|| ProxySetting::unconvertible(&format!("the login `{name:.100}`")))
    }
}

fn shell_word(text: &str) -> String {
    shell::quote(&one_line(text))
}
