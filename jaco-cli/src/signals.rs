//! The signals after which a command undoes its work before it exits.

#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};

/// Waits for Ctrl-C, the end of the terminal, or the signal with which a pipeline is cancelled.
pub(crate) async fn cancellation() {
    #[cfg(unix)]
    if let Ok(mut terminate) = signal(SignalKind::terminate())
        && let Ok(mut hangup) = signal(SignalKind::hangup())
    {
        return tokio::select! {
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        };
    }

    let _ = tokio::signal::ctrl_c().await;
}
