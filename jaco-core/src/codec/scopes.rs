//! Stores each [`TokenScope`] as an entry of [`Rights::deployments`]. No deployment has a colon in
//! its name, and version 0.1 refuses to issue a token with one.

use crate::access::{Rights, TokenScope};
use crate::id::DeploymentName;

const DOMAIN_PREFIX: &str = "domain:";
const PREVIEWS_PREFIX: &str = "previews:";

impl<'a> TokenScope<'a> {
    /// Returns the meaning of an entry of [`Rights::deployments`].
    pub fn of(entry: &'a DeploymentName) -> Self {
        let text = entry.as_str();

        if let Some(pattern) = text.strip_prefix(DOMAIN_PREFIX) {
            Self::Domain(pattern)
        } else if let Some(parent) = text.strip_prefix(PREVIEWS_PREFIX) {
            Self::PreviewsOf(parent)
        } else {
            Self::Deployment(text)
        }
    }
}

impl Rights {
    /// Returns the entry of [`Self::deployments`] that allows routes for a domain or a pattern.
    pub fn domain_entry(pattern: &str) -> String {
        format!("{DOMAIN_PREFIX}{}", pattern.to_ascii_lowercase())
    }

    /// Returns the entry of [`Self::deployments`] that covers only the previews of `parent`.
    pub fn previews_entry(parent: &str) -> String {
        format!("{PREVIEWS_PREFIX}{parent}")
    }
}
