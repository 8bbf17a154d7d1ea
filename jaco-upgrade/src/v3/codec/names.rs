use crate::v3::id::{DeploymentKind, DeploymentName, Identity, IdentityKind, REHEARSAL_PREFIX};

pub const API_DEPLOYMENT: &str = "jaco_api";

pub(crate) const EXTRAS_LABEL: &str = "jaco.extras";
pub(crate) const OPTIONS_LABEL: &str = "jaco.restore";

const SOURCE_PREFIX: &str = "git:";
const ISSUER_MARK: &str = " (via ";

impl DeploymentName {
    pub(crate) fn of_api() -> Self {
        Self::new(API_DEPLOYMENT)
    }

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
    pub(crate) fn of_source(deployment: &DeploymentName) -> Self {
        Self::new(format!("{SOURCE_PREFIX}{deployment}"))
    }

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

fn could_mislead(letter: char) -> bool {
    let changes_direction = matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');

    letter.is_control() || changes_direction || matches!(letter, '(' | ')')
}
