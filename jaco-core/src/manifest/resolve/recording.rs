//! What leaves the machine that one would not expect to: files from outside the project, and
//! variables of the process (spec 10, Bounds).

use std::cell::RefCell;
use std::collections::BTreeSet;

use crate::manifest::paths;
use crate::ports::{FileError, ListedFile, ProjectFiles};

/// Reads for the resolution, and remembers what was read.
pub(super) struct RecordingFiles<'a> {
    files: &'a dyn ProjectFiles,
    /// The directories that count as the project.
    inside: [String; 2],
    /// The same with links resolved.
    real_inside: Vec<String>,
    outside: RefCell<BTreeSet<String>>,
    variables: RefCell<BTreeSet<String>>,
}

impl<'a> RecordingFiles<'a> {
    /// The project is where its two manifests are.
    pub(super) fn new(files: &'a dyn ProjectFiles, jaco: &str, compose: &str) -> Self {
        let directory = |name: &str| match paths::parent(name) {
            "" => ".".to_owned(),
            directory => paths::join("", directory),
        };
        let inside = [directory(jaco), directory(compose)];
        Self {
            files,
            real_inside: inside.iter().filter_map(|it| files.real_path(it)).collect(),
            inside,
            outside: RefCell::default(),
            variables: RefCell::default(),
        }
    }

    /// Returns the files, for reading something that is not sent.
    pub(super) fn unrecorded(&self) -> &'a dyn ProjectFiles {
        self.files
    }

    /// What has left, in words.
    pub(super) fn told(&self) -> Vec<String> {
        let outside = self.outside.borrow();
        let variables = self.variables.borrow();
        let outside = outside
            .iter()
            .map(|path| format!("{path} lies outside the project and is read"));
        let variables = variables
            .iter()
            .map(|name| format!("variable {name} of this process is sent"));
        outside.chain(variables).collect()
    }

    fn note(&self, path: &str) {
        let clean = paths::join("", path);
        let outside = if self.inside.iter().any(|directory| is_in(&clean, directory)) {
            self.files
                .real_path(path)
                .filter(|real| !self.real_inside.iter().any(|it| is_in(real, it)))
                .map(|real| format!("{clean} leads through a link to {real}, which"))
        } else {
            Some(clean)
        };
        self.outside.borrow_mut().extend(outside);
    }
}

fn is_in(path: &str, directory: &str) -> bool {
    let rest = match directory {
        "." if path.starts_with('/') || paths::is_in_home(path) => None,
        "." => Some(path),
        _ if path == directory => Some(""),
        _ => path
            .strip_prefix(directory.trim_end_matches('/'))
            .and_then(|rest| rest.strip_prefix('/')),
    };
    rest.is_some_and(|rest| rest.split('/').next() != Some(".."))
}

impl ProjectFiles for RecordingFiles<'_> {
    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
        self.files.read(path).inspect(|_| self.note(path))
    }

    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        self.files.list(path)
    }

    fn variable(&self, name: &str) -> Option<String> {
        let value = self.files.variable(name)?;
        self.variables.borrow_mut().insert(name.to_owned());
        Some(value)
    }
}
