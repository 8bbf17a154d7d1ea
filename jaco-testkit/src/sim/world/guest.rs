//! The interface through which a run supplies its own application.

use std::sync::Arc;

use jaco_core::ports::Webhook;
use jaco_core::ports::container_runtime::ContainerRequest;
use jaco_core::ports::git::GitClient;

use super::host::SimHost;

/// The programs in the containers, with their git server and their receiver of notifications.
pub(crate) trait Guest: GitClient + Webhook {
    /// Starts the program of a container that the engine has just started.
    fn launch(self: Arc<Self>, host: &Arc<SimHost>, id: &str, container: &ContainerRequest);

    /// Fills `volume` from `source`, without the private data.
    fn scrub(&self, host: &SimHost, source: &str, volume: &str);
}
