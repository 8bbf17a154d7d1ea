//! Fault injection for tests: makes a loop panic or hang. Release builds ignore requests.
//!
//! A test writes `<loop> panic` or `<loop> hang` to `inject-fault` in the data directory. A hanging
//! pass gets a deadline of one tick, so that the test does not wait for minutes.

use std::future;
use std::path::{Path, PathBuf};

use tokio::sync::watch;

use crate::ports::file_system::FileSystem;

#[derive(Clone, Copy)]
pub(super) enum InjectedFault {
    Panic,
    Hang,
}

impl InjectedFault {
    pub(super) async fn trigger(self) {
        match self {
            Self::Panic => panic!("injected fault"),
            Self::Hang => future::pending().await,
        }
    }
}

/// The fault to inject into the next pass of its loop, if any.
pub(super) struct InjectedFaults {
    file: PathBuf,
    pending: watch::Sender<Option<(String, InjectedFault)>>,
}

impl InjectedFaults {
    pub(super) fn new(data_dir: &Path) -> Self {
        Self {
            file: data_dir.join("inject-fault"),
            pending: watch::Sender::default(),
        }
    }

    /// Reads and deletes the request, if there is one.
    pub(super) fn poll(&self, files: &dyn FileSystem) {
        if !cfg!(debug_assertions) {
            return;
        }

        let request = files.read_text(&self.file).unwrap_or_default();
        let (name, fault) = match request.trim().split_once(' ') {
            Some((name, "panic")) => (name, InjectedFault::Panic),
            Some((name, "hang")) => (name, InjectedFault::Hang),
            _ => return,
        };

        self.pending.send_replace(Some((name.to_owned(), fault)));
        let _ = files.remove(&self.file);
    }

    /// Waits until a fault is pending for a loop.
    pub(super) async fn requested(&self, name: &str) {
        let mut pending = self.pending.subscribe();
        let _ = pending
            .wait_for(|fault| fault.as_ref().is_some_and(|(target, _)| target == name))
            .await;
    }

    /// Removes and returns the pending fault of a loop.
    pub(super) fn take(&self, name: &str) -> Option<InjectedFault> {
        let mut taken = None;
        self.pending.send_if_modified(|pending| {
            taken = pending.take_if(|(target, _)| target == name);
            false
        });
        taken.map(|(_, fault)| fault)
    }
}
