//! The adapter for all helper containers of one engine.

use std::path::PathBuf;
use std::sync::Arc;

use super::DockerRuntime;
use super::engine::DockerEngine;
use super::guard_folder::{GuardFolder, GuardLink};
use super::launch::HelperLauncher;

/// The helper containers of one engine.
pub struct DockerHelpers {
    pub(super) runtime: Arc<DockerRuntime>,
    pub(super) launcher: HelperLauncher,
    /// A directory in memory, which the engine sees at the same path.
    pub(super) directory: PathBuf,
    pub(super) engine_socket: PathBuf,
    pub(super) guard: GuardLink,
}

impl DockerHelpers {
    /// Creates the adapter. `program` is the path of `jaco`, and `directory` is created on first
    /// use.
    pub fn new(
        runtime: Arc<DockerRuntime>,
        docker_host: &str,
        program: PathBuf,
        directory: PathBuf,
    ) -> Self {
        runtime
            .lifecycle
            .guard
            .get_or_init(|| GuardFolder::below(&directory));

        let launcher = HelperLauncher {
            engine: Arc::clone(runtime.engine()),
            program,
        };
        runtime.launcher.get_or_init(|| launcher.clone());

        Self {
            guard: GuardLink::default(),
            runtime,
            launcher,
            directory,
            engine_socket: docker_host.trim_start_matches("unix://").into(),
        }
    }

    pub(super) fn engine(&self) -> &Arc<DockerEngine> {
        self.runtime.engine()
    }
}
