//! File locks that beds hold while they exist; the kernel releases them after a crash.
//!
//! Each bed locks its name, so that no other bed removes it as a leftover. It also locks the
//! machine: shared with other shared beds, or exclusively.

use std::fs::{self, File};

use anyhow::{Context, Result};

use super::layout::{BEDS, Layout};

/// The locks of one bed.
#[derive(Debug)]
pub(super) struct Locks {
    _machine: File,
    _name: File,
}

impl Locks {
    /// Waits for the machine and for the name.
    pub(super) fn take(name: &str, is_shared: bool) -> Result<Self> {
        let machine = open("machine")?;
        let is_free = if is_shared {
            machine.try_lock_shared().is_ok()
        } else {
            machine.try_lock().is_ok()
        };
        if !is_free {
            eprintln!("the machine is used by another bed; waiting for it");
            if is_shared {
                machine.lock_shared()?;
            } else {
                machine.lock()?;
            }
        }
        let own = open(name)?;
        if own.try_lock().is_err() {
            eprintln!("another bed is called {name:?}; waiting for it");
            own.lock()?;
        }
        Ok(Self {
            _machine: machine,
            _name: own,
        })
    }
}

/// Waits for the one lock under which beds install packages, make images and clean up.
pub(super) fn preparation() -> Result<File> {
    let file = open("preparation")?;
    file.lock()?;
    Ok(file)
}

/// The lock of a bed that no program uses; none while one does.
pub(super) fn abandoned(name: &str) -> Result<Option<File>> {
    let file = open(name)?;
    Ok(file.try_lock().is_ok().then_some(file))
}

fn open(name: &str) -> Result<File> {
    fs::create_dir_all(BEDS)?;
    let path = Layout::directory_of(name).with_extension("lock");
    File::create(&path).with_context(|| format!("cannot open {}", path.display()))
}
