//! Listening sockets that survive a restart of the daemon. systemd's file descriptor store holds
//! them during the restart, so clients wait in the kernel's queue instead of being refused.

use std::collections::BTreeMap;
use std::env;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixListener;
use std::sync::Weak;
use std::time::Duration;

use listenfd::ListenFd;
use parking_lot::Mutex;
use sd_notify::NotifyState;
use socket2::Socket;

use super::socket;

/// Name of the operators' Unix socket, which `jaco.socket` opens.
const LOCAL: &str = "local";

/// Inherited sockets that are not claimed within this time are closed.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);

/// The service manager's file descriptor store. The default value stores nothing, as does a store
/// without a service manager.
#[derive(Default)]
pub struct FdStore {
    is_available: bool,
    /// Inherited sockets that have not been claimed yet, by name.
    inherited: Mutex<BTreeMap<String, Vec<Socket>>>,
    local: Mutex<Option<UnixListener>>,
    holds_local: bool,
}

impl FdStore {
    /// Takes ownership of the inherited sockets, closing those that have no name or the wrong type.
    /// Must be called before any other thread starts, because it removes environment variables.
    pub fn from_environment() -> Self {
        let mut received = ListenFd::from_env();
        let names = env::var("LISTEN_FDNAMES").unwrap_or_default();
        let mut inherited: BTreeMap<String, Vec<Socket>> = BTreeMap::new();
        let mut local = None;
        for (index, name) in (0..received.len()).zip(names.split(':')) {
            if name == LOCAL {
                local = received.take_unix_listener(index).ok().flatten();
                continue;
            }
            match received.take_tcp_listener(index) {
                Ok(Some(listener)) => {
                    let sockets = inherited.entry(name.to_owned()).or_default();
                    sockets.push(listener.into());
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(subsystem = "ingress", name, %error, "failed to take over \
                        inherited socket");
                }
            }
        }
        Self {
            is_available: env::var_os("NOTIFY_SOCKET").is_some(),
            inherited: Mutex::new(inherited),
            holds_local: local.is_some(),
            local: Mutex::new(local),
        }
    }

    /// Returns true if the service manager opened the Unix socket. It passes the socket only to
    /// processes that it starts itself.
    pub fn holds_local(&self) -> bool {
        self.holds_local
    }

    /// Takes the Unix socket that the service manager opened. Later calls return `None`.
    pub fn take_local(&self) -> Option<UnixListener> {
        self.local.lock().take()
    }

    pub(super) fn is_available(&self) -> bool {
        self.is_available
    }

    /// Claims the inherited sockets called `name`, and closes those that are not bound to one of
    /// `addresses`.
    pub(crate) fn take(&self, name: &str, addresses: &[SocketAddr]) -> Vec<Socket> {
        let mut sockets = self.inherited.lock().remove(name).unwrap_or_default();
        sockets.retain(|socket| addresses.iter().any(|at| socket::is_at(socket, *at)));
        if sockets.is_empty() {
            self.remove(name);
        }
        sockets
    }

    /// Stores copies of `sockets` under `name`.
    pub(crate) fn add(&self, name: &str, sockets: &[Socket]) {
        if !self.is_available {
            return;
        }
        for socket in sockets {
            // Send one socket per message. The manager appends each to the list stored under the
            // name.
            notify(
                name,
                &[NotifyState::FdStore, NotifyState::FdName(name)],
                &[socket.as_fd()],
            );
        }
    }

    /// Asks the manager to close its copies, so that the address is free once ours are closed.
    pub(super) fn remove(&self, name: &str) {
        if !self.is_available {
            return;
        }
        notify(
            name,
            &[NotifyState::FdStoreRemove, NotifyState::FdName(name)],
            &[],
        );
    }
}

/// Closes inherited sockets that were not claimed in time.
pub(crate) async fn close_unclaimed(store: Weak<FdStore>) {
    tokio::time::sleep(CLAIM_TIMEOUT).await;
    if let Some(store) = store.upgrade() {
        let unclaimed = std::mem::take(&mut *store.inherited.lock());
        for name in unclaimed.into_keys() {
            store.remove(&name);
        }
    }
}

fn notify(name: &str, states: &[NotifyState<'_>], sockets: &[BorrowedFd<'_>]) {
    if let Err(error) = sd_notify::notify_with_fds(states, sockets) {
        tracing::warn!(subsystem = "ingress", name, %error, "failed to notify the service manager");
    }
}
