//! A value that is kept in a JSON file of the data directory, and survives a power cut.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::ports::FileSystem;

pub(crate) struct DurableFile<T> {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    value: Mutex<T>,
}

impl<T: Clone + Default + PartialEq + Serialize + DeserializeOwned> DurableFile<T> {
    /// Reads the file. A missing one stands for the default value.
    pub(crate) fn open(files: &Arc<dyn FileSystem>, path: PathBuf) -> io::Result<Self> {
        Ok(Self {
            value: Mutex::new(Self::load(&**files, &path)?),
            files: Arc::clone(files),
            path,
        })
    }

    /// Reads a file whose loss the node survives. An unreadable one stands for the default value.
    pub(crate) fn open_or_default(files: Arc<dyn FileSystem>, path: PathBuf) -> Self {
        let value = Self::load(&*files, &path).unwrap_or_else(|error| {
            tracing::warn!(subsystem = "runtime", %error, "failed to read {}", path.display());
            T::default()
        });

        Self {
            files,
            path,
            value: Mutex::new(value),
        }
    }

    fn load(files: &dyn FileSystem, path: &Path) -> io::Result<T> {
        match files.read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
            json => Ok(serde_json::from_slice(&json?)?),
        }
    }

    pub(crate) fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.value.lock())
    }

    /// Changes the value. If the file cannot be written, the value stays as it was.
    pub(crate) fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> io::Result<R> {
        let mut value = self.value.lock();
        let mut next = value.clone();
        let result = change(&mut next);
        if next == *value {
            return Ok(result);
        }

        self.save(&next)?;
        *value = next;
        Ok(result)
    }

    /// Changes the value even if the file cannot be written, as on a full disk.
    pub(crate) fn update_best_effort(&self, change: impl FnOnce(&mut T)) {
        let mut value = self.value.lock();
        let before = value.clone();
        change(&mut value);

        if *value != before
            && let Err(error) = self.save(&value)
        {
            let path = self.path.display();
            tracing::warn!(subsystem = "runtime", %error, "failed to write {path}");
        }
    }

    fn save(&self, value: &T) -> io::Result<()> {
        self.files.replace(&self.path, &serde_json::to_vec(value)?)
    }
}
