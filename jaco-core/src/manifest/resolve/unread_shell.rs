//! Rejects a variable whose value in the shell differs from that of the files.
//!
//! docker compose lets the shell win. JACO reads it only on request, so that a deploy gives the
//! same result on every machine and sends no variable by accident. `TAG=2 jaco deploy` must
//! therefore fail, and not deploy the default.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::error::ErrorCode;
use crate::manifest::findings::Findings;
use crate::manifest::yaml::At;

/// The variables of a shell that `environment` does not list.
pub(super) struct UnreadShell {
    values: RefCell<BTreeMap<String, String>>,
    /// The first use of each variable that differs.
    conflicts: RefCell<BTreeMap<String, At>>,
    /// The start of `jaco.yaml`, for a use that has no position.
    jaco: At,
}

impl UnreadShell {
    pub(super) fn new(values: BTreeMap<String, String>, jaco: At) -> Self {
        Self {
            values: RefCell::new(values),
            conflicts: RefCell::default(),
            jaco,
        }
    }

    /// Skips the variables of a source that docker compose lacks, such as the cluster.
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
                conflict(&name),
                &[("variable", &name)],
            );
        }
    }
}

fn conflict(name: &str) -> String {
    format!(
        "your shell sets {name}, and the files have another value or none; to use the shell's as \
         docker compose does, write `environment: [.env, shell]` in jaco.yaml (only \
         `[shell]` without a .env), or else unset it"
    )
}
