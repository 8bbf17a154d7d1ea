//! A mount of any kind, with the source location that requests it.

use crate::paths;
use crate::read::View;
use crate::size::Size;
use crate::spec::{Mount, MountSource};
use crate::yaml::At;

/// Number of items charged to the size budget for each mount and each file in it.
const ITEMS: usize = 8;

pub(super) struct MountRequest {
    pub(super) mount: Mount,
    pub(super) at: At,
    pub(super) path: String,
}

/// Checks the target, and counts the mount and its files against the limits.
pub(super) fn request(
    view: View<'_>,
    target: &str,
    source: MountSource,
    read_only: bool,
) -> Option<MountRequest> {
    if !target.starts_with('/') {
        return view.invalid(format!("mount target {target:?} must be an absolute path"));
    }
    let mut size = Size::items(ITEMS);
    if let MountSource::Files(tree) = &source {
        for file in &tree.files {
            let bytes = file.path.len() + file.shared.as_ref().map_or(0, String::len);
            size = size + Size::items(ITEMS) + Size::bytes(bytes);
        }
        for path in tree.shape.folders.iter().chain(tree.shape.links.values()) {
            size = size + Size::items(1) + Size::bytes(path.len());
        }
        size = size + Size::items(tree.packed().map_or(0, |packed| packed.files));
    }
    view.findings.charge_budget(size, view.at())?;
    Some(MountRequest {
        mount: Mount {
            target: paths::without_slash(target),
            source,
            read_only,
        },
        at: view.at(),
        path: view.path.to_string(),
    })
}
