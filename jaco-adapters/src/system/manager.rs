//! What the service manager is told (systemd's `Type=notify` and `WatchdogSec=`). Without a manager
//! nothing happens.

use sd_notify::NotifyState;

/// Says that the daemon is up.
pub fn ready() {
    notify(NotifyState::Ready);
}

/// Resets the watchdog, if the unit has one.
pub fn feed_watchdog() {
    if sd_notify::watchdog_enabled().is_some() {
        notify(NotifyState::Watchdog);
    }
}

/// Returns true if a service manager started this process.
pub fn is_present() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(subsystem = "cluster", %error, "service manager not notified");
    }
}
