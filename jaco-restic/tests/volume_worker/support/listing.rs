//! Describes a tree for comparisons, without any of the worker's code.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{XattrFlags, lgetxattr, llistxattr, lsetxattr};

/// A line of text for each path.
pub(crate) type Listing = BTreeMap<PathBuf, String>;

pub(crate) fn list(root: &Path) -> Listing {
    let mut first_names = BTreeMap::new();
    let described = paths(root).into_iter().map(|relative| {
        let path = root.join(&relative);
        let metadata = fs::symlink_metadata(&path).unwrap();
        let first_name = first_names
            .entry(metadata.ino())
            .or_insert(relative.clone());
        let links = if metadata.is_dir() {
            0
        } else {
            metadata.nlink()
        };

        let description = format!(
            "mode {:o}, owner {}:{}, time {}.{}, device {}, {links} links with {first_name:?}, \
             target {:?}, contents {:?}, attributes {:?}",
            metadata.mode(),
            metadata.uid(),
            metadata.gid(),
            metadata.mtime(),
            metadata.mtime_nsec(),
            metadata.rdev(),
            fs::read_link(&path).ok(),
            metadata.is_file().then(|| (metadata.len(), hash(&path))),
            attributes(&path),
        );
        (relative, description)
    });
    described.collect()
}

/// Returns the relative paths of `root` and of everything below it, sorted.
pub(crate) fn paths(root: &Path) -> Vec<PathBuf> {
    let mut paths = vec![PathBuf::new()];
    let mut next = 0;
    while let Some(relative) = paths.get(next).cloned() {
        if fs::symlink_metadata(root.join(&relative)).unwrap().is_dir() {
            let children = fs::read_dir(root.join(&relative)).unwrap();
            paths.extend(children.map(|child| relative.join(child.unwrap().file_name())));
        }
        next += 1;
    }

    paths.sort();
    paths
}

/// Fails with the first path that differs.
#[track_caller]
pub(crate) fn assert_same(found: &Listing, expected: &Listing) {
    for path in expected.keys().chain(found.keys()) {
        assert_eq!(found.get(path), expected.get(path), "{path:?}");
    }
}

pub(crate) fn attributes(path: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut names = [0; 4_096];
    let length = llistxattr(path, &mut names[..]).unwrap();

    let names = names[..length].split(|byte| *byte == 0);
    let attributes = names.filter(|name| !name.is_empty()).map(|name| {
        let name = OsStr::from_bytes(name);
        let mut value = vec![0; 65_536];
        let length = lgetxattr(path, name, &mut value[..]).unwrap();
        (
            name.to_string_lossy().into_owned(),
            value[..length].to_vec(),
        )
    });
    attributes.collect()
}

pub(crate) fn set_attribute(path: &Path, name: &str, value: &[u8]) {
    lsetxattr(path, name, value, XattrFlags::empty()).unwrap();
}

/// Returns an ACL that lets `user` read.
pub(crate) fn acl_for(user: u32) -> Vec<u8> {
    let entries = [
        (1, 7, !0),
        (2, 4, user),
        (4, 5, !0),
        (16, 5, !0),
        (32, 0, !0),
    ];

    let mut acl = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in entries {
        acl.extend([tag, 0, permissions, 0]);
        acl.extend(u32::to_le_bytes(id));
    }
    acl
}

/// Returns the value of `security.capability` that grants `CAP_NET_BIND_SERVICE`.
pub(crate) fn file_capabilities() -> Vec<u8> {
    [0x0200_0001, 1 << 10, 0, 0, 0]
        .map(u32::to_le_bytes)
        .concat()
}

fn hash(file: &Path) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(&fs::read(file).unwrap());
    hasher.finish()
}
