//! File locks that test clusters hold while they exist. The kernel releases them after a crash.
//!
//! Each cluster locks its name, so that no other process removes it as stale. It also locks the
//! machine, either shared or exclusively.

use std::fs::{self, File};

use anyhow::{Context, Result};

use super::layout::{BEDS, Layout};

/// The locks of one test cluster.
#[derive(Debug)]
pub(super) struct Locks {
    _machine: File,
    _name: File,
}

impl Locks {
    /// Waits for the locks on the machine and on the name.
    pub(super) fn take(name: &str, is_shared: bool) -> Result<Self> {
        let machine = open("machine")?;
        let is_free = if is_shared {
            machine.try_lock_shared().is_ok()
        } else {
            machine.try_lock().is_ok()
        };
        if !is_free {
            eprintln!("waiting for another test cluster to release the machine");
            if is_shared {
                machine.lock_shared()?;
            } else {
                machine.lock()?;
            }
        }
        let own = open(name)?;
        if own.try_lock().is_err() {
            eprintln!("waiting for another test cluster named {name:?}");
            own.lock()?;
        }
        Ok(Self {
            _machine: machine,
            _name: own,
        })
    }
}

/// Waits for the lock that serialises package installation, image builds and clean-up.
pub(super) fn preparation() -> Result<File> {
    let file = open("preparation")?;
    file.lock()?;
    Ok(file)
}

/// Locks an unused test cluster. Returns `None` if a process is using it.
pub(super) fn abandoned(name: &str) -> Result<Option<File>> {
    let file = open(name)?;
    Ok(file.try_lock().is_ok().then_some(file))
}

fn open(name: &str) -> Result<File> {
    fs::create_dir_all(BEDS)?;
    let path = Layout::directory_of(name).with_extension("lock");
    File::create(&path).with_context(|| format!("cannot open {}", path.display()))
}
