//! The project's folder. Besides the manifests, it has the first file of the database.

use jaco_core::manifest::inputs::ProjectInputs;
use jaco_core::manifest::is_same_path;
use jaco_core::ports::{FileError, ListedFile, ProjectFiles};

use super::files::PROJECT_PATH;
use crate::sim::manifests::VOLUME_FILE;

const EMPTY_DATABASE: &[u8] = b"{}";

pub(crate) struct AppFolder(pub(crate) ProjectInputs);

impl ProjectFiles for AppFolder {
    fn read_up_to(&self, path: &str, _: usize) -> Result<Vec<u8>, FileError> {
        is_same_path(path, &format!("{PROJECT_PATH}/{VOLUME_FILE}"))
            .then(|| EMPTY_DATABASE.to_vec())
            .ok_or(FileError::NotFound)
    }

    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        let file = ListedFile {
            path: VOLUME_FILE.to_owned(),
            mode: 0o644,
            size: EMPTY_DATABASE.len() as u64,
        };

        is_same_path(path, PROJECT_PATH)
            .then(|| vec![file])
            .ok_or(FileError::NotFound)
    }

    fn variable(&self, _: &str) -> Option<String> {
        None
    }

    fn inputs(&self) -> Option<&ProjectInputs> {
        Some(&self.0)
    }
}
