//! Where scheduled backups go.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Bytes of a directory's path.
const MAX_PATH: usize = 1_024;

/// Directories that are emptied at a start of the daemon or of the host.
const VOLATILE: [&str; 4] = ["/tmp", "/var/tmp", "/run", "/dev"];

/// Where backups go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Destination {
    /// An absolute path. Every member writes its own backups there, so that no lost node takes all
    /// of them with it.
    Directory(String),
    /// An S3-compatible store, which all members share. The one that leads writes there.
    Bucket(Bucket),
}

/// A part of an S3-compatible store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    pub name: String,
    /// Without slashes at its ends; empty for the top of the bucket.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub folder: String,
    pub region: String,
    /// The store's URL; empty for Amazon's.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub endpoint: String,
    /// URLs have the bucket's name in their host, not in their path.
    pub is_virtual_host: bool,
    /// Names the user; no secret.
    pub access_key: String,
    /// The user's secret key, sealed with the state key under [`SECRET_KEY`]; hex.
    pub secret_key_sealed: String,
}

/// The name that the secret key of a store is sealed under.
pub const SECRET_KEY: &str = "backup-store";

/// The reason why a destination cannot hold backups.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidDestination {
    #[error("the store is named as s3://<bucket>/<folder>")]
    Bucket,
    #[error("the region is a word such as eu-central-1")]
    Region,
    #[error("the endpoint is a URL such as https://s3.example.com")]
    Endpoint,
    #[error("a store needs an access key: --access-key")]
    AccessKey,
    #[error("{path:?} is no absolute path such as /var/backups/jaco")]
    Path { path: String },
    #[error("backups in {top} would not last")]
    Volatile { top: &'static str },
}

impl Destination {
    /// Checks the form of the path or bucket.
    pub(super) fn check(&self) -> Result<(), InvalidDestination> {
        match self {
            Self::Directory(path) => check_path(path),
            Self::Bucket(bucket) => bucket.check(),
        }
    }

    /// Whether one backup there is enough for all members.
    pub fn is_shared(&self) -> bool {
        matches!(self, Self::Bucket(_))
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => f.write_str(path),
            Self::Bucket(bucket) => {
                let slash = if bucket.folder.is_empty() { "" } else { "/" };
                write!(f, "s3://{}{slash}{}", bucket.name, bucket.folder)
            }
        }
    }
}

impl Bucket {
    /// The bucket's name and the folder in `s3://<bucket>/<folder>`.
    pub fn parse(text: &str) -> Option<(String, String)> {
        let rest = text.strip_prefix("s3://")?.trim_end_matches('/');
        let (name, folder) = rest.split_once('/').unwrap_or((rest, ""));
        Some((name.to_owned(), folder.to_owned()))
    }

    /// The store's URL.
    pub fn url(&self) -> String {
        match self.endpoint.as_str() {
            "" => format!("https://s3.{}.amazonaws.com", self.region),
            endpoint => endpoint.to_owned(),
        }
    }

    fn check(&self) -> Result<(), InvalidDestination> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
        let is_word = |text: &str| !text.is_empty() && text.chars().all(is_plain);
        let mut folders = self.folder.split('/');
        let is_folder = self.folder.is_empty()
            || folders.all(|part| is_word(part) && !matches!(part, "." | ".."));
        let url = self.url();
        let host = url.strip_prefix("https://").or(url.strip_prefix("http://"));
        let is_url = host.is_some_and(|host| {
            let is_known = |c: char| is_plain(c) || matches!(c, ':' | '/' | '[' | ']');
            !host.is_empty() && host.chars().all(is_known)
        });
        let is_key = !self.access_key.is_empty()
            && self
                .access_key
                .chars()
                .all(|c| c.is_ascii_graphic() && c != '/');
        let checks = [
            (is_word(&self.name) && is_folder, InvalidDestination::Bucket),
            (is_word(&self.region), InvalidDestination::Region),
            (is_url, InvalidDestination::Endpoint),
            (is_key, InvalidDestination::AccessKey),
        ];
        let wrong = checks.into_iter().find(|(is_right, _)| !is_right);
        wrong.map_or(Ok(()), |(_, error)| Err(error))
    }
}

fn check_path(path: &str) -> Result<(), InvalidDestination> {
    let mut parts = path.strip_prefix('/').map(|rest| rest.split('/'));
    let is_plain = |part| !matches!(part, "" | "." | "..");
    let is_absolute = parts.as_mut().is_some_and(|parts| parts.all(is_plain));
    let is_text = !path.chars().any(char::is_control) && path.len() <= MAX_PATH;
    if !is_absolute || !is_text {
        return Err(InvalidDestination::Path {
            path: path.to_owned(),
        });
    }
    let is_below = |top: &&str| {
        path.strip_prefix(*top)
            .is_some_and(|it| it.starts_with('/'))
    };
    match VOLATILE.into_iter().find(is_below) {
        Some(top) => Err(InvalidDestination::Volatile { top }),
        None => Ok(()),
    }
}
