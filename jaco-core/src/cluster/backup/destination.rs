//! The places that can hold a store.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Maximum length of a directory path, in bytes.
const MAX_PATH: usize = 1_024;

/// Directories that are cleared when the daemon or the host restarts.
const VOLATILE: [&str; 4] = ["/tmp", "/var/tmp", "/run", "/dev"];

/// The location to which backups are written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Destination {
    /// An absolute path that is mounted on every member.
    Directory(String),
    /// An S3-compatible bucket shared by all members.
    Bucket(Bucket),
}

/// A folder in an S3-compatible bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    pub name: String,
    /// The key prefix without leading or trailing slashes, or empty for the bucket's root.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub folder: String,
    pub region: String,
    /// The URL of the object store, or empty for Amazon S3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub endpoint: String,
    /// Use virtual-hosted URLs, with the bucket name in the host instead of the path.
    pub is_virtual_host: bool,
    /// The access key id, which is not secret.
    pub access_key: String,
    /// The secret key, encrypted with the state key under [`SECRET_KEY`] and hex-encoded.
    pub secret_key_sealed: String,
}

/// The record name under which the bucket's secret key is encrypted.
pub const SECRET_KEY: &str = "backup-store";

/// The reason why a destination cannot hold backups.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidDestination {
    #[error("bucket must have the form s3://<bucket>/<folder>")]
    Bucket,
    #[error("region must be a name such as eu-central-1")]
    Region,
    #[error("endpoint must be a URL such as https://s3.example.com")]
    Endpoint,
    #[error("a bucket requires an access key; pass --access-key")]
    AccessKey,
    #[error("{path:?} is not an absolute path such as /var/backups/jaco")]
    Path { path: String },
    #[error("{top} is cleared on restart; choose another directory")]
    Volatile { top: &'static str },
}

impl Destination {
    /// Validates the syntax of the path or bucket.
    pub(crate) fn check(&self) -> Result<(), InvalidDestination> {
        match self {
            Self::Directory(path) => check_path(path),
            Self::Bucket(bucket) => bucket.check(),
        }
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
    /// Parses `s3://<bucket>/<folder>` into the bucket name and the folder.
    pub fn parse(text: &str) -> Option<(String, String)> {
        let rest = text.strip_prefix("s3://")?.trim_end_matches('/');
        let (name, folder) = rest.split_once('/').unwrap_or((rest, ""));
        Some((name.to_owned(), folder.to_owned()))
    }

    /// Returns the URL of the object store.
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
