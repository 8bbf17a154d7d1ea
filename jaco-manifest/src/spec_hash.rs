//! The spec hash, which determines whether a container must be replaced.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::Value;

use super::spec::{NetworkAttachment, NetworkSpec, ServiceSpec, VolumeSpec};
use crate::values::hash::sha256_hex;
use crate::values::id::{NetworkName, SpecHash};

/// Hashes everything that affects a service's container: its spec, network mode and attachments,
/// and the definitions of its networks and volumes. Blobs are covered through their own hashes.
///
/// The replica count, placement, routes, published ports, dependencies and update settings are not
/// included.
pub fn spec_hash(
    service: &ServiceSpec,
    networks: &BTreeMap<NetworkName, (&NetworkAttachment, NetworkSpec)>,
    volumes: &BTreeMap<&str, &VolumeSpec>,
) -> SpecHash {
    // Running containers carry their hash, so the steps must enter it in exactly this form.
    let mut container = Cow::Borrowed(&service.container);
    if !service.pre_start.is_empty() {
        let steps = serde_json::to_string(&service.pre_start).expect("steps are plain data");
        let labels = &mut container.to_mut().labels;
        labels.insert(
            "jaco.extras".to_owned(),
            format!("{{\"pre_start\":{steps}}}"),
        );
    }

    let hashed = serde_json::to_value((container, &service.network_mode, networks, volumes));
    let mut text = Vec::with_capacity(2048);
    // Serializing plain data with string keys cannot fail.
    write_canonical(&hashed.unwrap_or_default(), &mut text);
    SpecHash::new(sha256_hex(&text))
}

/// Writes JSON with sorted keys, omitting nulls and empty collections, so that a field added in a
/// later version does not change existing hashes. An empty `command` or `entrypoint` is kept,
/// because it clears the image's default.
fn write_canonical(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Object(members) => {
            let members = members
                .iter()
                .filter(|(key, value)| is_significant(key, value));
            let mut members: Vec<_> = members.collect();
            members.sort_by_key(|(key, _)| *key);
            write_all(&members, *b"{}", out, |(key, value), out| {
                write_scalar(key, out);
                out.push(b':');
                write_canonical(value, out);
            });
        }
        Value::Array(items) => write_all(items, *b"[]", out, write_canonical),
        scalar => write_scalar(scalar, out),
    }
}

fn write_scalar(scalar: &impl serde::Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(out, scalar).expect("writing a scalar to a Vec cannot fail");
}

fn is_significant(key: &str, value: &Value) -> bool {
    let empty = match value {
        Value::Null => return false,
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        _ => false,
    };
    !empty || matches!(key, "command" | "entrypoint")
}

fn write_all<T>(items: &[T], ends: [u8; 2], out: &mut Vec<u8>, write: impl Fn(&T, &mut Vec<u8>)) {
    out.push(ends[0]);
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(item, out);
    }
    out.push(ends[1]);
}
