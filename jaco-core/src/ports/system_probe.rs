//! The CPU and memory usage of this host, and the resolution of its paths.

use crate::node::health::usage::Counters;

/// Reads kernel statistics of the host that runs the containers. Calls are cheap and never block.
pub trait SystemProbe: Send + Sync + 'static {
    /// Returns the current counters, or `None` if the kernel does not provide them.
    fn counters(&self) -> Option<Counters>;

    /// Resolves the symlinks in the part of a host path that exists.
    fn real_path(&self, path: &str) -> String;

    /// Returns the mount point of the file system that has a host path, if that is known.
    fn mount_point(&self, _path: &str) -> Option<String> {
        None
    }
}
