use crate::v3::access::{Rights, TokenScope};
use crate::v3::id::DeploymentName;

const DOMAIN_PREFIX: &str = "domain:";
const PREVIEWS_PREFIX: &str = "previews:";

impl<'a> TokenScope<'a> {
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
    pub fn previews_entry(parent: &str) -> String {
        format!("{PREVIEWS_PREFIX}{parent}")
    }
}
