//! The contract of `FileSystem`.

use std::io::{self, ErrorKind};
use std::path::Path;

use jaco_daemon::ports::FileSystem;

/// Runs all checks of the contract in `root`, which is an empty directory.
pub fn suite(files: &dyn FileSystem, root: &Path) {
    missing_file_is_not_found(files, root);
    write_overwrites_a_private_file(files, root).expect("files can be written");
    replace_leaves_one_file(files, root).expect("files can be replaced");
    directory_moves_with_its_files(files, root).expect("directories can be moved");

    assert!(files.list(root).is_empty());
}

fn missing_file_is_not_found(files: &dyn FileSystem, root: &Path) {
    let path = root.join("missing");
    assert!(!files.exists(&path));
    assert!(files.list(&path).is_empty());
    files.remove(&path).expect("a missing file is not an error");

    for result in [
        files.read(&path).map(drop),
        files.rename(&path, &root.join("other")),
    ] {
        assert_eq!(
            result.map_err(|error| error.kind()),
            Err(ErrorKind::NotFound)
        );
    }
}

fn write_overwrites_a_private_file(files: &dyn FileSystem, root: &Path) -> io::Result<()> {
    let path = root.join("key");
    for text in ["the longest", "shorter", ""] {
        files.write(&path, text.as_bytes())?;
        assert_eq!(files.read(&path)?, text.as_bytes());
    }
    assert_eq!(files.ownership(&path).map(|file| file.mode), Some(0o600));
    assert!(files.list(&path).is_empty());

    files.remove(&path)?;
    assert!(!files.exists(&path));
    Ok(())
}

fn replace_leaves_one_file(files: &dyn FileSystem, root: &Path) -> io::Result<()> {
    let path = root.join("node.json");
    for text in ["old", "new"] {
        files.replace(&path, text.as_bytes())?;
        assert_eq!(files.read(&path)?, text.as_bytes());
        assert_eq!(files.list(root), ["node.json"]);
    }

    files.remove(&path)
}

fn directory_moves_with_its_files(files: &dyn FileSystem, root: &Path) -> io::Result<()> {
    let names = |directory: &Path| {
        let mut names = files.list(directory);
        names.sort();
        names
    };
    let old = root.join("raft");
    let new = root.join("moved");

    // The last two only share a prefix with the directories.
    for name in [
        "raft/log",
        "raft/blobs/a",
        "raft/blobs/b",
        "raft.1",
        "moved2",
    ] {
        files.create_directory(&old.join("blobs"))?;
        files.write(&root.join(name), name.as_bytes())?;
    }
    files.restrict(&old)?;
    assert_eq!(names(&old), ["blobs", "log"]);

    files.rename(&old, &new)?;
    assert_eq!(names(root), ["moved", "moved2", "raft.1"]);
    assert_eq!(files.read(&new.join("blobs/a"))?, b"raft/blobs/a");

    files.remove(&new)?;
    assert_eq!(names(root), ["moved2", "raft.1"]);

    files.remove(&root.join("moved2"))?;
    files.remove(&root.join("raft.1"))
}
