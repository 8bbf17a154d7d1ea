//! Normalizes settings that can only be interpreted in the fully merged document.

use std::collections::BTreeMap;

use crate::manifest::compose::words::{Backslashes, split};
use crate::manifest::findings::Findings;
use crate::manifest::merge::volume_target;
use crate::manifest::read::Path;
use crate::manifest::size::Size;
use crate::manifest::yaml::{Value, YamlEntry, YamlNode, to_value};

/// Keeps one mount per target, rewrites `container:<name>` references to `service:<name>`, and
/// resolves the backslashes of commands.
pub(super) fn normalize(document: &mut YamlNode, findings: &Findings) {
    let containers = document.section("services").iter().filter_map(|entry| {
        let name = entry.value.get("container_name")?.as_text()?;
        Some((
            format!("container:{name}"),
            format!("service:{:.64}", entry.key),
        ))
    });
    let containers: BTreeMap<String, String> = containers.collect();
    let services = Path::Key(&Path::Root, "services");
    for YamlEntry { key, value, .. } in document.section_mut("services") {
        if let Some(mode) = value.get_mut("network_mode")
            && let Some(service) = mode.as_text().and_then(|text| containers.get(text))
        {
            *mode = YamlNode::text(service, mode.at);
        }
        if let Some(Value::Sequence(volumes)) = value.get_mut("volumes").map(|it| &mut it.value) {
            let service = Path::Key(&services, key);
            keep_last_mounts(volumes, &Path::Key(&service, "volumes"), findings);
        }

        resolve_backslashes(value, findings);
        for key in ["pre_start", "post_start", "pre_stop"] {
            if let Some(Value::Sequence(hooks)) = value.get_mut(key).map(|node| &mut node.value) {
                for hook in hooks {
                    resolve_backslashes(hook, findings);
                }
            }
        }
    }
}

/// Splits a command as docker compose does, if a shell would get other words.
fn resolve_backslashes(container: &mut YamlNode, findings: &Findings) {
    for key in ["command", "entrypoint"] {
        if let Some(node) = container.get_mut(key)
            && let Some(text) = node.as_text().filter(|text| text.contains('\\'))
            && let Some(words) = split(text, Backslashes::Compose)
            && split(text, Backslashes::Shell).as_ref() != Some(&words)
            && findings
                .charge_budget(Size::items(words.len()), node.at)
                .is_some()
        {
            let items = words.into_iter().map(|word| YamlNode::text(word, node.at));
            node.value = Value::Sequence(items.collect());
        }
    }
}

/// Keeps the last entry for each target, as docker compose does.
fn keep_last_mounts(volumes: &mut Vec<YamlNode>, path: &Path<'_>, findings: &Findings) {
    let mut positions = BTreeMap::new();
    for volume in std::mem::take(volumes) {
        let target = volume_target(&volume).filter(|target| target.starts_with('/'));
        let position = target.map(|target| *positions.entry(target).or_insert(volumes.len()));
        let Some(earlier) = position.and_then(|position| volumes.get_mut(position)) else {
            volumes.push(volume);
            continue;
        };
        if to_value(earlier) != to_value(&volume) {
            let target = volume_target(&volume).unwrap_or_default();
            let message = format!("two entries mount {target:?}; the later one is used");
            findings.notice(earlier.at, path, message);
        }
        *earlier = volume;
    }
}
