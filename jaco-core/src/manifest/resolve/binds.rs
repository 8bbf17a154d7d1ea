//! The kinds that `binds:` in jaco.yaml assigns to paths.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::manifest::contents::BindKind;
use crate::manifest::findings::Findings;
use crate::manifest::jaco::{self, BindChoice};
use crate::manifest::paths;
use crate::manifest::yaml::YamlNode;

/// By path, as far as services agree.
#[derive(Default)]
pub(super) struct Choices {
    by_path: BTreeMap<String, BindChoice>,
    asked: RefCell<BTreeSet<String>>,
}

impl Choices {
    /// Reads them. Services that mount the same path have to say the same of it.
    pub(super) fn new(jaco: Option<&YamlNode>, findings: &Findings) -> Self {
        let mut choices = Self::default();
        for choice in jaco.map(jaco::binds).unwrap_or_default() {
            let path = paths::join_explicit("", &choice.bind);
            let known = choices.by_path.get(&path);
            if known.is_some_and(|known| known.kind != choice.kind) {
                let message = format!("bind {path:?} is both config and data");
                findings.invalid(choice.at, "services", message);
            }
            choices.by_path.insert(path, choice);
        }
        choices
    }

    pub(super) fn of(&self, path: &str) -> Option<BindKind> {
        self.asked.borrow_mut().insert(path.to_owned());
        self.by_path.get(path).map(|choice| choice.kind)
    }

    /// Says which of them are about nothing. A service whose profile is off may be meant.
    pub(super) fn tell_unused(&self, findings: &Findings) {
        let asked = self.asked.borrow();
        let unused = self
            .by_path
            .iter()
            .filter(|(path, _)| !asked.contains(*path));
        for (path, choice) in unused {
            let message = format!("no active service has the bind {path:?}");
            findings.notice(choice.at, "services", message);
        }
    }
}
