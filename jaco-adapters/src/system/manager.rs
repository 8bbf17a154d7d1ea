//! Notifications to the service manager (systemd's `Type=notify` and `WatchdogSec=`). They do
//! nothing without a manager.

use sd_notify::NotifyState;

/// Notifies the service manager that the daemon is ready.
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
        tracing::warn!(subsystem = "cluster", %error, "failed to notify the service manager");
    }
}
