//! Stores the kind of a deployment or an identity in its name, and reserves two labels.

use crate::id::{DeploymentKind, DeploymentName, Identity, IdentityKind, REHEARSAL_PREFIX};

/// The deployment that owns the routes of the exposed API. No manifest can have this name.
pub const API_DEPLOYMENT: &str = "jaco_api";

/// The label of a spec that holds the settings of its service. It never reaches Docker.
pub(crate) const EXTRAS_LABEL: &str = "jaco.extras";
/// The label of a transfer's volume that holds the options of a restore. It never reaches Docker.
pub(crate) const OPTIONS_LABEL: &str = "jaco.restore";

const SOURCE_PREFIX: &str = "git:";
const ISSUER_MARK: &str = " (via ";

impl DeploymentName {
    /// Returns the name under which the routes of the exposed API are stored.
    pub(crate) fn of_api() -> Self {
        Self::new(API_DEPLOYMENT)
    }

    /// Returns the kind of deployment that has this name.
    pub fn kind(&self) -> DeploymentKind {
        match self.preview_name() {
            Some(name) if name.starts_with(REHEARSAL_PREFIX) => DeploymentKind::Rehearsal,
            Some(_) => DeploymentKind::Preview,
            None if self.as_str() == API_DEPLOYMENT => DeploymentKind::Api,
            None => DeploymentKind::Ordinary,
        }
    }
}

impl Identity {
    /// Returns the identity of a git source, which is also the key of its token. No secret has that
    /// hash.
    pub(crate) fn of_source(deployment: &DeploymentName) -> Self {
        Self::new(format!("{SOURCE_PREFIX}{deployment}"))
    }

    /// Returns the identity of a console session. The issuer chooses the person's name, so the
    /// audit log shows both.
    pub(crate) fn of_session(person: &str, issuer: &Self) -> Self {
        let person = person.replace(could_mislead, "_");

        Self::new(format!("{person}{ISSUER_MARK}{issuer})"))
    }

    pub(crate) fn kind(&self) -> IdentityKind {
        let text = self.as_str();
        let session = text
            .strip_suffix(')')
            .and_then(|rest| rest.split_once(ISSUER_MARK));

        match session {
            Some((_, issuer)) => IdentityKind::Session {
                issuer: issuer.into(),
            },
            None if text.starts_with(SOURCE_PREFIX) => IdentityKind::Source,
            None => IdentityKind::Direct,
        }
    }
}

/// Returns true for a character with which a name could fake or hide the issuer after it.
fn could_mislead(letter: char) -> bool {
    crate::text::is_display_control(letter) || matches!(letter, '(' | ')')
}
