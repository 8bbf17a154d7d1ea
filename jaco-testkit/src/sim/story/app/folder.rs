//! The project's folder: the first file of the database, and the files with passwords.

use jaco_core::manifest::inputs::ProjectInputs;
use jaco_core::manifest::is_same_path;
use jaco_core::ports::{FileError, ListedFile, ProjectFiles};

use super::files::{PASSWORD_FILE, PROJECT_PATH};
use crate::sim::manifests::VOLUME_FILE;

const PASSWORD_PREFIX: &str = "password";
const EMPTY_DATABASE: &[u8] = b"{}";

pub(crate) struct AppFolder {
    pub(crate) inputs: ProjectInputs,
    pub(crate) rotations: u32,
}

impl ProjectFiles for AppFolder {
    fn read_up_to(&self, path: &str, _: usize) -> Result<Vec<u8>, FileError> {
        let password = format!("{PASSWORD_PREFIX}{}", self.rotations);
        let files = [
            (
                format!("{PROJECT_PATH}/{VOLUME_FILE}"),
                EMPTY_DATABASE.to_vec(),
            ),
            (
                ".env".to_owned(),
                format!("PASSWORD={password}").into_bytes(),
            ),
            (PASSWORD_FILE.to_owned(), password.into_bytes()),
        ];

        files
            .into_iter()
            .find_map(|(name, bytes)| is_same_path(path, &name).then_some(bytes))
            .ok_or(FileError::NotFound)
    }

    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        let is_folder = is_same_path(path, PROJECT_PATH);
        let size = if is_folder {
            EMPTY_DATABASE.len()
        } else {
            self.read(path)?.len()
        };

        Ok(vec![ListedFile {
            path: if is_folder { VOLUME_FILE } else { "" }.to_owned(),
            mode: 0o644,
            size: size as u64,
        }])
    }

    fn variable(&self, _: &str) -> Option<String> {
        None
    }

    fn inputs(&self) -> Option<&ProjectInputs> {
        Some(&self.inputs)
    }
}

/// Returns the number of rotations that a password of the project has had.
pub(super) fn rotations_of(password: &[u8]) -> Option<u32> {
    str::from_utf8(password)
        .ok()?
        .strip_prefix(PASSWORD_PREFIX)?
        .parse()
        .ok()
}
