//! Finds the files that containers have written outside their mounts, which a move does not copy.

use std::collections::BTreeSet;

use super::stack::{ComposeContainer, ComposeStack};
use crate::deployments::losses::Loss;
use crate::manifest::paths::{file_name, parent};
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::manifest::storage::{is_inside, is_volatile};

/// Paths that hold no data. The last two are the program of `init: true`.
const SCRATCH_PATHS: [&str; 7] = [
    "/tmp",
    "/var/tmp",
    "/var/cache",
    "/var/lock",
    "/var/log",
    "/sbin/docker-init",
    "/usr/sbin/docker-init",
];
/// Names of folders that hold no data, wherever they are.
const SCRATCH_FOLDERS: [&str; 2] = ["__pycache__", ".cache"];

/// Maximum number of paths that are named for one service.
const MAX_NAMED_PATHS: usize = 10;

/// Returns the files of each service that would stay in its old containers.
pub(super) fn losses(spec: &DeploymentSpec, stack: &ComposeStack) -> Vec<Loss> {
    let mut losses = Vec::new();

    for (name, containers) in stack.by_service() {
        let Some((name, service)) = spec.services.get_key_value(name) else {
            continue;
        };
        let paths: BTreeSet<&str> = containers
            .into_iter()
            .flat_map(|container| written_paths(container, service))
            .collect();

        let mut named = Vec::from_iter(paths.iter().copied().take(MAX_NAMED_PATHS)).join(", ");
        if paths.len() > MAX_NAMED_PATHS {
            named += &format!(" and {} more", paths.len() - MAX_NAMED_PATHS);
        }
        if !paths.is_empty() {
            losses.push(Loss::UnmountedFiles {
                service: name.clone(),
                paths: named,
            });
        }
    }
    losses
}

/// Returns the added and changed paths that may be data.
fn written_paths<'a>(container: &'a ComposeContainer, service: &ServiceSpec) -> Vec<&'a str> {
    let changes = Vec::from_iter(
        container
            .changes
            .lines()
            .filter_map(|line| line.split_once(' ')),
    );
    // Docker also lists the folders above each change.
    let folders = BTreeSet::from_iter(changes.iter().map(|(_, path)| parent(path)));

    // Docker adds the mount points, and an entrypoint edits its settings at each start.
    let mounted = container.mounts.iter().map(|mount| mount.target.as_str());
    let declared = service
        .container
        .mounts
        .iter()
        .map(|mount| mount.target.as_str());
    let skipped: Vec<&str> = mounted
        .chain(declared)
        .chain(service.disposable.iter().map(String::as_str))
        .chain(SCRATCH_PATHS)
        .collect();

    changes
        .into_iter()
        .filter(|(kind, path)| *kind == "A" || *kind == "C" && !is_inside(path, "/etc"))
        .map(|(_, path)| path)
        .filter(|path| !folders.contains(path) && !is_scratch(path))
        .filter(|path| !skipped.iter().any(|folder| is_inside(path, folder)))
        .collect()
}

fn is_scratch(path: &str) -> bool {
    is_volatile(path)
        || file_name(path).ends_with(".pid")
        || path.split('/').any(|name| SCRATCH_FOLDERS.contains(&name))
}
