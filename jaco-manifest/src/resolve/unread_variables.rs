//! Rejects a variable that a source sets to another value, if that source is not read.
//!
//! docker compose lets the shell win. JACO reads it only on request, so that a deploy has the
//! same result on every machine and sends no variable by accident. `TAG=2 jaco deploy` must
//! therefore fail, and not deploy the default.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::findings::Findings;
use crate::values::error::ErrorCode;
use crate::yaml::At;

/// A source of variables that a user may expect to be read.
#[derive(Clone, Copy)]
pub(super) enum UnreadSource {
    Shell,
    /// The `.env` next to `jaco.yaml`, if the compose file is in another folder.
    OuterEnvFile,
}

/// The variables of a source that `environment` does not list.
pub(super) struct UnreadVariables {
    source: UnreadSource,
    values: RefCell<BTreeMap<String, String>>,
    /// The first use of each variable that differs.
    conflicts: RefCell<BTreeMap<String, At>>,
    /// The start of `jaco.yaml`, for a use that has no position.
    jaco: At,
}

impl UnreadVariables {
    pub(super) fn new(source: UnreadSource, values: BTreeMap<String, String>, jaco: At) -> Self {
        Self {
            source,
            values: RefCell::new(values),
            conflicts: RefCell::default(),
            jaco,
        }
    }

    /// Skips the variables of a source that would win anyway, such as the cluster.
    pub(super) fn ignore<'a>(&self, names: impl Iterator<Item = &'a String>) {
        let mut values = self.values.borrow_mut();
        for name in names {
            values.remove(name);
        }
    }

    /// Records that the files use a variable with this value.
    pub(super) fn compare(&self, name: &str, value: Option<&str>, at: Option<At>) {
        let values = self.values.borrow();

        if values
            .get(name)
            .is_some_and(|own| own != value.unwrap_or_default())
        {
            let mut conflicts = self.conflicts.borrow_mut();
            conflicts
                .entry(name.to_owned())
                .or_insert(at.unwrap_or(self.jaco));
        }
    }

    pub(super) fn report(&self, findings: &Findings) {
        for (name, at) in self.conflicts.take() {
            findings.refuse(
                ErrorCode::ValidationFailed,
                at,
                "environment",
                self.source.conflict(&name),
                &[("variable", &name)],
            );
        }
    }
}

impl UnreadSource {
    fn conflict(self, name: &str) -> String {
        match self {
            Self::Shell => format!(
                "your shell sets {name}, and the files have another value or none; to use the \
                 shell's as docker compose does, write `environment: [.env, shell]` in jaco.yaml \
                 (only `[shell]` without a .env), or else unset it"
            ),
            Self::OuterEnvFile => format!(
                "the .env next to jaco.yaml sets {name}, but docker compose reads only the one \
                 next to the compose file; to use it, write `environment: [.env]` in jaco.yaml, or \
                 else list the other file or none there"
            ),
        }
    }
}
