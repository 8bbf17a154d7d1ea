//! Decodes the `tmpfs` key, and the options of a tmpfs in `volumes`.

use super::mount_request::{MountRequest, request};
use crate::read::{View, bytes, list, mode, non_empty, parse_bytes};
use crate::spec::MountSource;
use crate::yaml::Value;

/// Decodes the size and mode of a `volumes` entry.
pub(super) fn tmpfs_options(view: View<'_>) -> Option<(Option<u64>, Option<u32>)> {
    let mut fields = view.fields()?;
    let options = (fields.take("size", bytes), fields.take("mode", mode));
    fields.close();
    Some(options)
}

/// Decodes the `tmpfs` key: one or more `PATH[:OPTIONS]` entries.
pub(super) fn tmpfs_list(view: View<'_>) -> Option<Vec<MountRequest>> {
    match &view.node.value {
        Value::Scalar(_) => Some(vec![tmpfs(view)?]),
        _ => list(tmpfs)(view),
    }
}

fn tmpfs(view: View<'_>) -> Option<MountRequest> {
    let text = non_empty(view)?;
    let (target, words) = text.split_once(':').unwrap_or((&text, ""));
    let (mut size_bytes, mut mode, mut read_only) = (None, None, false);
    let mut others = Vec::new();
    for word in words.split(',').filter(|word| !word.is_empty()) {
        match word.split_once('=') {
            Some(("size", size)) if parse_bytes(size).is_some() => size_bytes = parse_bytes(size),
            Some(("mode", bits)) if u32::from_str_radix(bits, 8).is_ok() => {
                mode = u32::from_str_radix(bits, 8).ok();
            }
            _ if word == "ro" => read_only = true,
            _ => others.push(word),
        }
    }
    let options = (!others.is_empty()).then(|| others.join(","));
    let memory = MountSource::Tmpfs {
        size_bytes,
        mode,
        options,
    };
    request(view, target, memory, read_only)
}
