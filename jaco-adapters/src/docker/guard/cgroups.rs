//! Finds and controls containers through their control groups, which needs no engine.
//!
//! Both of Docker's cgroup drivers put the container's ID into the name of its group.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The control group of a container.
pub(super) struct ContainerGroup {
    pub(super) id: String,
    path: PathBuf,
}

/// Returns the groups of the containers that have one. `root` is a mount of `/sys/fs/cgroup`.
///
/// # Errors
///
/// Fails if `root` has no control groups.
pub(super) fn find(root: &Path, ids: &[String]) -> io::Result<Vec<ContainerGroup>> {
    // Version 1 has a tree for each controller.
    let tree = if root.join("cgroup.controllers").exists() {
        root.to_owned()
    } else {
        root.join("freezer")
    };
    fs::metadata(tree.join("cgroup.procs"))?;

    let mut found = Vec::new();
    let mut pending = vec![tree];
    while let Some(path) = pending.pop() {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        match ids
            .iter()
            .find(|id| !id.is_empty() && name.contains(id.as_str()))
        {
            Some(id) => found.push(ContainerGroup {
                id: id.clone(),
                path,
            }),
            None => pending.extend(children(&path)),
        }
    }
    Ok(found)
}

impl ContainerGroup {
    /// Returns the processes of the group and of the groups below it.
    pub(super) fn processes(&self) -> Vec<i32> {
        let mut processes = Vec::new();
        let mut pending = vec![self.path.clone()];

        while let Some(path) = pending.pop() {
            let listed = fs::read_to_string(path.join("cgroup.procs")).unwrap_or_default();
            processes.extend(listed.lines().filter_map(|line| line.parse::<i32>().ok()));
            pending.extend(children(&path));
        }
        processes
    }

    /// Resumes the processes, with either version of control groups.
    pub(super) fn thaw(&self) -> io::Result<()> {
        let unified = self.path.join("cgroup.freeze");
        if unified.exists() {
            fs::write(unified, "0")
        } else {
            fs::write(self.path.join("freezer.state"), "THAWED")
        }
    }
}

/// Returns the groups directly below one. A group that has just been removed has none.
fn children(group: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(group).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.map(|entry| entry.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_of_systemd_are_found_and_thawed() {
        let root = tempfile::tempdir().unwrap();
        let scope = root.path().join("system.slice/docker-ab12.scope");
        fs::create_dir_all(scope.join("init")).unwrap();
        assert!(find(root.path(), &[]).is_err());

        fs::write(root.path().join("cgroup.controllers"), "").unwrap();
        fs::write(root.path().join("cgroup.procs"), "1\n").unwrap();
        fs::write(scope.join("init/cgroup.procs"), "7\n8\n").unwrap();
        fs::write(scope.join("cgroup.freeze"), "1").unwrap();

        let groups = find(root.path(), &["ab12".to_owned(), "cd34".to_owned()]).unwrap();
        assert_eq!(groups.len(), 1);
        assert_eq!(groups[0].processes(), [7, 8]);

        groups[0].thaw().unwrap();
        assert_eq!(
            fs::read_to_string(scope.join("cgroup.freeze")).unwrap(),
            "0"
        );
    }
}
