//! Normalizes settings that can only be interpreted in the fully merged document.

use std::collections::{BTreeMap, BTreeSet};

use crate::compose::words::{SplitError, WordGrammar, split};
use crate::findings::Findings;
use crate::merge::volume_target;
use crate::read::Path;
use crate::size::Size;
use crate::values::notice::Notice;
use crate::yaml::{Mapping, Value, YamlEntry, YamlNode, to_value};

/// Keeps one mount per target, rewrites `container:<name>` references to `service:<name>`, makes
/// links dependencies, and splits commands.
pub(super) fn normalize(document: &mut YamlNode, findings: &Findings) {
    let containers = document.section("services").iter().filter_map(|entry| {
        let name = entry.value.get("container_name")?.as_text()?;
        Some((
            format!("container:{name}"),
            format!("service:{:.64}", entry.key),
        ))
    });
    let containers: BTreeMap<String, String> = containers.collect();
    let active: BTreeSet<String> = (document.section("services").iter())
        .map(|entry| entry.key.to_string())
        .collect();

    let services = Path::Key(&Path::Root, "services");
    for YamlEntry { key, value, .. } in document.section_mut("services") {
        let service = Path::Key(&services, key);
        if let Some(mode) = value.get_mut("network_mode")
            && let Some(service) = mode.as_text().and_then(|text| containers.get(text))
        {
            *mode = YamlNode::text(service, mode.at);
        }
        if let Some(Value::Sequence(volumes)) = value.get_mut("volumes").map(|it| &mut it.value) {
            keep_last_mounts(volumes, &Path::Key(&service, "volumes"), findings);
        }

        depend_on_links(value, |name| name != &**key && active.contains(name));
        split_commands(value, &service, findings);
        for key in ["pre_start", "post_start", "pre_stop"] {
            if let Some(Value::Sequence(hooks)) = value.get_mut(key).map(|node| &mut node.value) {
                for hook in hooks {
                    split_commands(hook, &Path::Key(&service, key), findings);
                }
            }
        }
    }
}

/// Adds each linked service to `depends_on`, unless it is there already.
fn depend_on_links(service: &mut YamlNode, is_other_service: impl Fn(&str) -> bool) {
    let linked: Vec<YamlEntry> = (service.items("links").iter())
        .filter_map(|link| {
            let name = link.as_text()?.split(':').next()?;
            let settings = [("condition", "service_started"), ("restart", "true")]
                .map(|(key, value)| YamlEntry::new(key, YamlNode::text(value, link.at)));
            let settings = Value::Mapping(Mapping::from_iter(settings));

            is_other_service(name).then(|| YamlEntry::new(name, YamlNode::new(settings, link.at)))
        })
        .collect();
    let (Some(first), Some(service)) = (linked.first(), service.as_mapping_mut()) else {
        return;
    };

    let at = first.value.at;
    let mut dependencies = match service.get("depends_on").map(|node| &node.value) {
        None => Mapping::default(),
        Some(Value::Mapping(known)) => known.clone(),
        Some(Value::Sequence(names)) => (names.iter())
            .filter_map(|name| Some(YamlEntry::new(name.as_text()?, YamlNode::null(name.at))))
            .collect(),
        Some(_) => return,
    };
    for YamlEntry { key, value, .. } in linked {
        if dependencies.get(&key).is_none() {
            dependencies.set(&key, value.at, value);
        }
    }
    service.set(
        "depends_on",
        at,
        YamlNode::new(Value::Mapping(dependencies), at),
    );
}

/// Splits a command as docker compose does, if a shell would get other words. Refuses a command of
/// which docker compose would silently drop the rest, since that must not become arguments.
fn split_commands(container: &mut YamlNode, path: &Path<'_>, findings: &Findings) {
    for key in ["command", "entrypoint"] {
        let Some(node) = container.get_mut(key) else {
            continue;
        };
        let text = node.as_text().unwrap_or_default();

        match split(text, WordGrammar::Compose) {
            Ok(words) if split(text, WordGrammar::Shell).as_ref() != Ok(&words) => {
                if findings
                    .charge_budget(Size::items(words.len()), node.at)
                    .is_some()
                {
                    let items = words.into_iter().map(|word| YamlNode::text(word, node.at));
                    node.value = Value::Sequence(items.collect());
                }
            }
            Err(SplitError::Operator(operator)) => {
                let message = format!(
                    "no shell runs this {key}, and docker compose ends it at the unquoted \
                     `{operator}`; use `sh -c '…'`, quote that word, or remove the rest"
                );
                findings.invalid(node.at, Path::Key(path, key), message);
            }
            Ok(_) | Err(SplitError::Unclosed) => {}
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
            let message = Notice::RepeatedMount {
                target: target.to_string(),
            };
            findings.notice(earlier.at, path, &message);
        }
        *earlier = volume;
    }
}
