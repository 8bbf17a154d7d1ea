//! Finds old containers that were started again after their stack moved in.

use super::stack::ComposeContainer;
use crate::health::doctor::Finding;
use crate::manifest::storage::is_volatile;

/// Returns a finding for each container of docker compose that writes to the same place as the
/// deployment with its project's name. `running` are the containers of one machine.
pub fn second_writers(running: &[ComposeContainer]) -> Vec<Finding> {
    let finding = |old: &ComposeContainer| {
        let path = running
            .iter()
            .filter(|new| new.deployment.as_ref() == Some(&old.project))
            .flat_map(written_paths)
            .find(|path| written_paths(old).any(|own| own == *path))?;

        Some(Finding::new(
            format!(
                "{} also runs under docker compose, and both write to {path}",
                old.project
            ),
            format!("run `docker stop {}` on this machine", old.name),
        ))
    };

    running
        .iter()
        .filter(|old| old.deployment.is_none())
        .filter_map(finding)
        .collect()
}

fn written_paths(container: &ComposeContainer) -> impl Iterator<Item = &str> {
    container
        .mounts
        .iter()
        .filter(|mount| mount.is_writable && !is_volatile(&mount.source))
        .map(|mount| mount.source.as_str())
}
