//! Tracks data that a user might not expect to leave the machine: files from outside the project,
//! and process environment variables.

use std::cell::RefCell;
use std::collections::BTreeSet;

use crate::bind_facts::BindOwners;
use crate::inputs::ProjectInputs;
use crate::paths;
use crate::project_files::{FileError, ListedFile, ProjectFiles};
use crate::values::notice::Notice;

/// A `ProjectFiles` wrapper that records what was read.
pub(super) struct RecordingFiles<'a> {
    files: &'a dyn ProjectFiles,
    /// The directories that count as the project.
    inside: [String; 2],
    /// The same directories with symlinks resolved.
    real_inside: Vec<String>,
    /// If true, files outside the project cannot be read, since an error could quote them.
    pub(super) is_strict: bool,
    /// If true, the shell's variables override those of the files, as under docker compose.
    pub(super) prefers_shell: bool,
    outside: RefCell<BTreeSet<String>>,
    variables: RefCell<BTreeSet<String>>,
}

impl<'a> RecordingFiles<'a> {
    /// Creates a recorder. The project consists of the directories of both manifests.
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
            is_strict: files.inputs().is_some_and(|inputs| inputs.is_strict),
            prefers_shell: false,
            outside: RefCell::default(),
            variables: RefCell::default(),
        }
    }

    /// Returns a reader with the same limits, for files of which nothing is sent.
    pub(super) fn unrecorded(&self) -> Self {
        Self {
            inside: self.inside.clone(),
            real_inside: self.real_inside.clone(),
            outside: RefCell::default(),
            variables: RefCell::default(),
            ..*self
        }
    }

    /// Returns the directories of `jaco.yaml` and of the compose file.
    pub(super) fn project_folders(&self) -> [&str; 2] {
        self.inside.each_ref().map(String::as_str)
    }

    /// Returns a notice for each recorded file and variable.
    pub(super) fn notices(&self) -> Vec<Notice> {
        let outside = self.outside.borrow();
        let variables = self.variables.borrow();
        let outside = outside.iter().map(|path| Notice::FileOutsideProject {
            path: path.to_string(),
        });
        let variables = variables.iter().map(|name| Notice::ShellVariableSent {
            name: name.to_string(),
        });
        outside.chain(variables).collect()
    }

    /// Records a path if it leads outside the project.
    pub(super) fn record(&self, path: &str) {
        self.outside
            .borrow_mut()
            .extend(self.describe_outside(path));
    }

    fn describe_outside(&self, path: &str) -> Option<String> {
        let clean = paths::join("", path);

        if self.inside.iter().any(|directory| is_in(&clean, directory)) {
            self.files
                .real_path(path)
                .filter(|real| !self.real_inside.iter().any(|it| is_in(real, it)))
                .map(|real| format!("{clean} is a link to {real}, which"))
        } else {
            Some(clean)
        }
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
    fn read_up_to(&self, path: &str, max_bytes: usize) -> Result<Vec<u8>, FileError> {
        // An optional file that does not exist is not an error, wherever it would be.
        let bytes = self.files.read_up_to(path, max_bytes)?;
        if self.is_strict
            && let Some(outside) = self.describe_outside(path)
        {
            let reason = format!("{outside} is outside the project; --strict does not allow this");
            return Err(FileError::Other(reason));
        }

        self.record(path);
        Ok(bytes)
    }

    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        self.files.list(path)
    }

    fn real_path(&self, path: &str) -> Option<String> {
        self.files.real_path(path)
    }

    fn owners(&self, path: &str, is_recursive: bool) -> Option<BindOwners> {
        self.files.owners(path, is_recursive)
    }

    fn inputs(&self) -> Option<&ProjectInputs> {
        self.files.inputs()
    }

    fn variable(&self, name: &str) -> Option<String> {
        let value = self.files.variable(name)?;
        self.variables.borrow_mut().insert(name.to_owned());
        Some(value)
    }
}
