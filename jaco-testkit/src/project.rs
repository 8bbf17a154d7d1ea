//! A temporary project folder in which tests write `jaco.yaml` and compose files.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// A folder with manifests, removed on drop.
#[derive(Debug)]
pub struct Project {
    dir: PathBuf,
}

impl Project {
    /// Creates an empty folder in the system's temporary directory.
    ///
    /// # Errors
    ///
    /// Fails if the folder cannot be created.
    pub fn new(name: &str) -> Result<Self> {
        let dir = std::env::temp_dir().join(format!("jaco-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
        Ok(Self { dir })
    }

    /// Writes a file of the project, creating its parent folders.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be written.
    pub fn write(&self, name: &str, text: &str) -> Result<&Self> {
        let file = self.dir.join(name);
        fs::create_dir_all(file.parent().unwrap_or(&self.dir))?;
        fs::write(file, text).with_context(|| format!("write {name}"))?;
        Ok(self)
    }

    /// Returns the path of a file as a command-line argument.
    pub fn path(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    /// Returns the project folder.
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.dir);
    }
}
