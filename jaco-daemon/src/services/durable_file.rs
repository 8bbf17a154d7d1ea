//! A value that is kept in a JSON file of the data directory, and survives a power cut.

use std::io;
use std::path::PathBuf;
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
        let value = match files.read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => T::default(),
            json => serde_json::from_slice(&json?)?,
        };

        Ok(Self {
            files: Arc::clone(files),
            path,
            value: Mutex::new(value),
        })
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

        self.files
            .replace(&self.path, &serde_json::to_vec(&next)?)?;

        *value = next;
        Ok(result)
    }
}
