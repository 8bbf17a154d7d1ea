//! The kinds that `binds:` in jaco.yaml assigns to paths.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::bind_facts::MOVED_VOLUMES;
use crate::blob_source::BindKind;
use crate::findings::Findings;
use crate::jaco::{self, BindChoice};
use crate::paths;
use crate::values::notice::Notice;
use crate::yaml::YamlNode;

/// The bind kinds set in `jaco.yaml`, by path.
#[derive(Default)]
pub(super) struct BindOverrides {
    by_path: BTreeMap<String, BindChoice>,
    used: RefCell<BTreeSet<String>>,
}

impl BindOverrides {
    /// Reads the overrides. Services that mount the same path must agree on its kind.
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
        self.used.borrow_mut().insert(path.to_owned());

        let chosen = self.by_path.get(path).map(|choice| choice.kind);
        chosen.or(path.starts_with(MOVED_VOLUMES).then_some(BindKind::Data))
    }

    /// Records a notice for each override that matches no bind. This is not an error, since it may
    /// belong to an inactive service.
    pub(super) fn warn_about_unused_binds(&self, findings: &Findings) {
        let used = self.used.borrow();
        let unused = self
            .by_path
            .iter()
            .filter(|(path, _)| !used.contains(*path));
        for (path, choice) in unused {
            let message = Notice::UnusedBind {
                path: path.to_string(),
            };
            findings.notice(choice.at, "services", &message);
        }
    }
}
