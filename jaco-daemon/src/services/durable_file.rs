//! A value that is kept in a JSON file of the data directory, and survives a power cut.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) struct DurableFile<T> {
    path: PathBuf,
    value: Mutex<T>,
}

impl<T: Clone + Default + PartialEq + Serialize + DeserializeOwned> DurableFile<T> {
    /// Reads the file. A missing one stands for the default value.
    pub(crate) fn open(path: PathBuf) -> io::Result<Self> {
        let value = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => T::default(),
            json => serde_json::from_slice(&json?)?,
        };

        Ok(Self {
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

        let partial = self.path.with_extension("partial");
        let mut file = File::create(&partial)?;
        file.write_all(&serde_json::to_vec(&next)?)?;
        file.sync_all()?;
        fs::rename(&partial, &self.path)?;
        File::open(self.path.with_file_name("."))?.sync_all()?;

        *value = next;
        Ok(result)
    }
}
