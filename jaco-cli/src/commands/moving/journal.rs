//! The record of a move in progress, from which the same command continues after a kill.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use jaco_client::contexts::Contexts;
use jaco_client::files::write_private;
use jaco_core::error::Error;
use jaco_core::hash::sha256_hex;
use serde::{Deserialize, Serialize};

use crate::{Failure, exit};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct MoveJournal {
    /// The volumes that the move creates.
    pub(super) imported: BTreeSet<String>,
    /// The index of the cluster's log before the first of them.
    pub(super) began_at: u64,
    /// True once the apply may have been sent.
    pub(super) has_started: bool,
    /// The containers that it has stopped, in that order.
    pub(super) stopped: Vec<String>,
    /// The restart policies that it has taken from containers, by their ID.
    pub(super) policies: BTreeMap<String, String>,
    #[serde(skip)]
    path: PathBuf,
    #[serde(skip)]
    lock: Option<File>,
}

impl MoveJournal {
    pub(super) fn open(cluster: &str, deployment: &str) -> Result<Self, Failure> {
        let name = sha256_hex(format!("{cluster}/{deployment}").as_bytes());
        let path = Contexts::of_user()
            .directory()
            .join(format!("moves/{name:.16}.json"));

        let journal = match fs::read(&path) {
            Ok(json) => serde_json::from_slice(&json)
                .map_err(|error| exit::file("read", &path, &error.into()))?,
            Err(_) => Self::default(),
        };
        Ok(Self { path, ..journal })
    }

    /// Fails if another command is moving the same stack.
    pub(super) fn lock(&mut self) -> Result<(), Failure> {
        if self.lock.is_some() {
            return Ok(());
        }

        let path = self.path.with_extension("lock");
        let open = || {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            File::create(&path)
        };
        let file = open().map_err(|error| exit::file("write", &path, &error))?;

        file.try_lock()
            .map_err(|_| Error::invalid("--move-in", "another command is moving this stack"))?;
        self.lock = Some(file);
        Ok(())
    }

    /// Ends the record of a move whose apply has arrived.
    pub(super) fn close(&mut self) -> Result<(), Failure> {
        self.imported.clear();
        self.stopped.clear();
        self.policies.clear();
        self.remove()
    }

    /// Records that the data is both here and in the cluster. The mark outlasts the journal.
    pub(super) fn mark_moved(&self) -> Result<(), Failure> {
        let path = self.mark();

        write_private(&path, &[]).map_err(|error| exit::file("write", &path, &error))
    }

    pub(super) fn has_moved(&self) -> bool {
        self.mark().exists()
    }

    fn mark(&self) -> PathBuf {
        self.path.with_extension("moved")
    }

    pub(super) fn exists(&self) -> bool {
        self.path.exists()
    }

    pub(super) fn save(&self) -> Result<(), Failure> {
        serde_json::to_vec(self)
            .map_err(io::Error::from)
            .and_then(|json| write_private(&self.path, &json))
            .map_err(|error| exit::file("write", &self.path, &error))
    }

    pub(super) fn remove(&self) -> Result<(), Failure> {
        match fs::remove_file(&self.path) {
            Err(error) if self.exists() => Err(exit::file("remove", &self.path, &error)),
            _ => Ok(()),
        }
    }
}
