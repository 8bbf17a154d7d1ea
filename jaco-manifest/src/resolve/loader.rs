//! Loads the files that a compose file refers to, and interpolates their variables.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::variables::FileVariables;
use super::{fill, jobs};
use crate::findings::Findings;
use crate::project_files::ProjectFiles;
use crate::read::Path;
use crate::size::Size;
use crate::yaml::{At, YamlNode};
use crate::{decode_text, paths};

/// An additional compose file, parsed but not interpolated yet.
pub(super) struct Loaded {
    pub(super) text: String,
    pub(super) document: YamlNode,
    /// The services, indexed when `extends` first needs one.
    pub(super) services: OnceCell<BTreeMap<String, YamlNode>>,
}

/// A caching loader. Paths are relative to the first compose file's directory.
pub(super) struct Loader<'a> {
    pub(super) files: &'a dyn ProjectFiles,
    pub(super) findings: &'a Findings,
    base: &'a str,
    loaded: RefCell<BTreeMap<String, Option<Rc<Loaded>>>>,
}

impl<'a> Loader<'a> {
    pub(super) fn new(files: &'a dyn ProjectFiles, findings: &'a Findings, base: &'a str) -> Self {
        Self {
            files,
            findings,
            base,
            loaded: RefCell::default(),
        }
    }

    /// Converts a relative path to the form that `ProjectFiles` accepts.
    pub(super) fn locate(&self, path: &str) -> String {
        paths::join(self.base, path)
    }

    /// Interpolates the tree at `path` of the file whose source is `text`.
    pub(super) fn fill(
        &self,
        node: &mut YamlNode,
        text: &str,
        variables: &FileVariables,
        path: &Path<'_>,
    ) {
        fill::fill(node, text, variables, path, self.findings);
    }

    /// Loads the file at `path`. Returns `None` on failure, which is reported only once.
    pub(super) fn load(&self, path: &str, by: (At, &str)) -> Option<Rc<Loaded>> {
        if let Some(known) = self.loaded.borrow().get(path) {
            return known.clone();
        }
        let read = self.read(path, by).map(Rc::new);
        self.loaded
            .borrow_mut()
            .insert(path.to_owned(), read.clone());
        read
    }

    /// Returns the files that were loaded so far, with their paths relative to the first file.
    pub(super) fn documents(&self) -> Vec<(String, Rc<Loaded>)> {
        let loaded = self.loaded.borrow();

        loaded
            .iter()
            .filter_map(|(path, file)| Some((path.clone(), file.clone()?)))
            .collect()
    }

    fn read(&self, path: &str, (at, key): (At, &str)) -> Option<Loaded> {
        let located = self.locate(path);
        let text = match self.files.read(&located) {
            Ok(bytes) => {
                self.findings.charge_budget(Size::bytes(bytes.len()), at)?;
                decode_text(&bytes).map_err(|error| error.to_string())
            }
            Err(error) => Err(error.to_string()),
        };
        let text = text
            .map_err(|reason| {
                self.findings
                    .invalid(at, key, format!("load compose file {located}: {reason}"));
            })
            .ok()?;
        let file = self.findings.open(&located);
        let document = jobs::parse(&text, file, self.findings)?;
        Some(Loaded {
            text,
            document,
            services: OnceCell::new(),
        })
    }
}
