//! Merges one compose node over another, as compose does for `extends` and `include`.
//!
//! Mappings merge, lists append and scalars are replaced. Keys that hold sets, pairs or commands
//! have their own rules, under which the list and mapping forms merge with each other. A null is
//! ignored, `!override` replaces the base value, and `!reset` removes it.

use std::collections::BTreeSet;

use indexmap::IndexMap;

use super::compose::port_identity;
use super::yaml::{At, Mapping, MergeTag, Value, YamlEntry, YamlNode};

/// Maximum length of a hostname in bytes (RFC 1035).
const MAX_HOST_NAME: usize = 255;

/// The rule for merging two values of a key.
#[derive(Clone, Copy)]
enum Rule {
    /// The override replaces the base value.
    Replace,
    /// `KEY=value` lists and mappings merge by key.
    Pairs,
    /// Names merge, whether written as a list or as keys with settings.
    Names,
    /// Hosts and their addresses merge, whether written as a list or as a mapping.
    Hosts,
    /// List items merge by the key that the function returns.
    Items(fn(&YamlNode) -> Option<String>),
    /// The default rule, based on the YAML type of the values.
    Natural,
}

/// Service keys that have their own merge rule.
const SERVICE_RULES: &[(&str, Rule)] = &[
    ("command", Rule::Replace),
    ("entrypoint", Rule::Replace),
    ("environment", Rule::Pairs),
    ("labels", Rule::Pairs),
    ("annotations", Rule::Pairs),
    ("sysctls", Rule::Pairs),
    ("depends_on", Rule::Names),
    ("networks", Rule::Names),
    ("extra_hosts", Rule::Hosts),
    ("ports", Rule::Items(port_identity)),
    ("volumes", Rule::Items(volume_target)),
    ("devices", Rule::Items(volume_target)),
    ("tmpfs", Rule::Items(before_colon)),
    ("secrets", Rule::Items(file_target)),
    ("configs", Rule::Items(file_target)),
    ("env_file", Rule::Items(env_file_path)),
    ("label_file", Rule::Items(entire_value)),
    ("dns", Rule::Items(entire_value)),
    ("dns_search", Rule::Items(entire_value)),
    ("dns_opt", Rule::Items(entire_value)),
];

/// Merges the service `over` onto `base`.
pub(crate) fn service(base: YamlNode, over: YamlNode) -> YamlNode {
    mapping_with(base, over, |key, base, over| {
        let rule = SERVICE_RULES.iter().find(|(name, _)| *name == key);
        match (key, rule) {
            ("logging", _) => logging(base, over),
            ("build", _) => build(base, over),
            ("healthcheck", _) => healthcheck(base, over),
            (_, Some((_, rule))) => merge(base, over, *rule),
            (_, None) => merge(base, over, Rule::Natural),
        }
    })
}

/// Merges two documents. Entries of each section merge by name.
pub(crate) fn document(base: YamlNode, over: YamlNode) -> YamlNode {
    mapping_with(base, over, |section, base, over| {
        mapping_with(base, over, |_, base, over| entry(section, base, over))
    })
}

/// Merges two entries of the same name in a section of the document.
pub(crate) fn entry(section: &str, base: YamlNode, over: YamlNode) -> YamlNode {
    match section {
        "services" => service(base, over),
        _ => declared(base, over),
    }
}

/// Merges two declarations of a network, volume, secret or config.
fn declared(base: YamlNode, over: YamlNode) -> YamlNode {
    mapping_with(base, over, |key, base, over| match key {
        "labels" | "driver_opts" => merge(base, over, Rule::Pairs),
        "x-command" => merge(base, over, Rule::Replace),
        _ => merge(base, over, Rule::Natural),
    })
}

/// Removes nodes tagged `!reset`. Must be called after all merging is done.
pub(crate) fn drop_resets(node: &mut YamlNode) {
    match &mut node.value {
        Value::Mapping(mapping) => {
            mapping
                .entries
                .retain(|entry| entry.value.merge != MergeTag::Reset);
            mapping
                .entries
                .iter_mut()
                .for_each(|entry| drop_resets(&mut entry.value));
        }
        Value::Sequence(items) => {
            items.retain(|item| item.merge != MergeTag::Reset);
            items.iter_mut().for_each(drop_resets);
        }
        Value::Scalar(_) | Value::Unknown => {}
    }
}

fn merge(base: YamlNode, over: YamlNode, rule: Rule) -> YamlNode {
    if over.merge != MergeTag::None {
        return over;
    }
    if over.is_null() {
        return base;
    }
    match rule {
        Rule::Replace => over,
        Rule::Pairs => mapping_with(pairs(base), pairs(over), |_, _, over| over),
        Rule::Names => mapping_with(names(base), names(over), natural),
        Rule::Hosts => items(hosts(base), hosts(over), host_address),
        Rule::Items(identity) => items(listed(base), listed(over), identity),
        Rule::Natural => natural("", base, over),
    }
}

/// Merges by YAML type: mappings merge, lists append new items, and anything else is replaced.
fn natural(_: &str, base: YamlNode, over: YamlNode) -> YamlNode {
    match (&base.value, &over.value) {
        _ if over.merge != MergeTag::None => over,
        _ if over.is_null() => base,
        (Value::Mapping(_), Value::Mapping(_)) => mapping_with(base, over, natural),
        (Value::Sequence(_), Value::Sequence(_)) => items(base, over, entire_value),
        _ => over,
    }
}

/// Merges two mappings key by key. If either is not a mapping, `over` wins.
pub(super) fn mapping_with(
    base: YamlNode,
    over: YamlNode,
    merge_values: impl Fn(&str, YamlNode, YamlNode) -> YamlNode,
) -> YamlNode {
    if over.merge == MergeTag::None && over.is_null() {
        return base;
    }
    let (base, upper) = match (base.value, over.value) {
        (Value::Mapping(base), Value::Mapping(upper)) if over.merge == MergeTag::None => {
            (base, upper)
        }
        (_, value) => return YamlNode { value, ..over },
    };
    let upper = upper.entries.into_iter();
    let mut upper: IndexMap<_, _> = upper.map(|it| (it.key.clone(), Some(it))).collect();
    let merged = base.entries.into_iter().map(|lower| {
        match upper.get_mut(&lower.key).and_then(Option::take) {
            Some(entry) => YamlEntry {
                value: merge_values(&lower.key, lower.value, entry.value),
                ..entry
            },
            None => lower,
        }
    });
    let mut entries: Vec<YamlEntry> = merged.collect();
    entries.extend(upper.into_values().flatten());
    YamlNode::new(Value::Mapping(Mapping { entries }), over.at)
}

/// Concatenates two lists. An item in `over` replaces base items with the same identity.
fn items(base: YamlNode, over: YamlNode, identity: fn(&YamlNode) -> Option<String>) -> YamlNode {
    let (Value::Sequence(mut items), Value::Sequence(upper)) = (base.value, &over.value) else {
        return over;
    };
    let replaced: BTreeSet<String> = upper.iter().filter_map(identity).collect();
    items.retain(|item| identity(item).is_none_or(|name| !replaced.contains(&name)));
    items.extend(upper.iter().cloned());
    YamlNode::new(Value::Sequence(items), over.at)
}

/// Merges `logging`. Options are specific to a driver, so changing the driver discards them.
fn logging(base: YamlNode, over: YamlNode) -> YamlNode {
    let driver = |node: &YamlNode| {
        node.get("driver")
            .and_then(YamlNode::as_text)
            .map(str::to_owned)
    };
    match (driver(&base), driver(&over)) {
        (Some(before), Some(after)) if before != after => over,
        _ => merge(base, over, Rule::Natural),
    }
}

/// Merges `build`, first expanding the short form `build: ./dir` to a `context`.
fn build(base: YamlNode, over: YamlNode) -> YamlNode {
    let long = |node: YamlNode| {
        if node.as_text().is_none() || node.merge != MergeTag::None {
            return node;
        }
        let at = node.at;
        let entries = vec![YamlEntry::new("context", node)];
        YamlNode::new(Value::Mapping(Mapping { entries }), at)
    };
    mapping_with(long(base), long(over), |key, base, over| match key {
        "args" | "labels" => merge(base, over, Rule::Pairs),
        _ => merge(base, over, Rule::Natural),
    })
}

/// Merges `healthcheck`. Its `test` is a command, so it is replaced rather than appended to.
fn healthcheck(base: YamlNode, over: YamlNode) -> YamlNode {
    mapping_with(base, over, |_, base, over| merge(base, over, Rule::Replace))
}

/// Converts `[A=1, B]` to `{A: "1", B: null}`.
pub(crate) fn pairs(node: YamlNode) -> YamlNode {
    as_mapping(node, |text, at| match text.split_once('=') {
        Some((key, value)) => YamlEntry::new(key, YamlNode::text(value, at)),
        None => YamlEntry::new(text, YamlNode::null(at)),
    })
}

/// Converts `[a, b]` to `{a: null, b: null}`.
fn names(node: YamlNode) -> YamlNode {
    as_mapping(node, |name, at| YamlEntry::new(name, YamlNode::null(at)))
}

fn as_mapping(node: YamlNode, entry: impl Fn(&str, At) -> YamlEntry) -> YamlNode {
    let Value::Sequence(items) = node.value else {
        return node;
    };
    let items = items.into_iter().enumerate();
    let entries = items
        .filter(|(_, item)| !item.is_empty())
        .map(|(index, item)| match item.as_text() {
            Some(text) => entry(text, item.at),
            // Keep an item that is not text, so that decoding reports it.
            None => YamlEntry::new(index.to_string(), item),
        });
    YamlNode::new(Value::Mapping(entries.collect()), node.at)
}

/// Converts `{a: 1.1.1.1, b: [2.2.2.2]}` to `[a=1.1.1.1, b=2.2.2.2]`.
fn hosts(node: YamlNode) -> YamlNode {
    let Value::Mapping(mapping) = &node.value else {
        return node;
    };
    let mut items = Vec::new();
    for YamlEntry { key, value, .. } in &mapping.entries {
        let addresses = value.as_sequence().unwrap_or(std::slice::from_ref(value));
        items.extend(addresses.iter().map(|address| match address.as_text() {
            Some(text) if key.len() <= MAX_HOST_NAME => {
                YamlNode::text(format!("{key}={text}"), address.at)
            }
            // Keep a malformed entry, so that decoding reports it.
            _ => address.clone(),
        }));
    }
    YamlNode::new(Value::Sequence(items), node.at)
}

/// Wraps a single scalar in a list.
fn listed(node: YamlNode) -> YamlNode {
    match node.value {
        Value::Scalar(_) if !node.is_null() => {
            let at = node.at;
            YamlNode::new(Value::Sequence(vec![node]), at)
        }
        _ => node,
    }
}

/// Identifies an item by its entire value. Quoted and plain scalars compare equal.
fn entire_value(node: &YamlNode) -> Option<String> {
    let text = node.as_text().map(str::to_owned);
    text.or_else(|| Some(super::yaml::to_value(node).to_string()))
}

/// Returns the source of `SOURCE:TARGET[:…]` or of the long form.
pub(crate) fn volume_source(volume: &YamlNode) -> Option<&str> {
    match volume.as_text() {
        Some(text) => Some(text.split_once(':')?.0),
        None => volume.get("source")?.as_text(),
    }
}

/// Returns the target of `SOURCE:TARGET[:…]` or of the long form, where it defaults to the source.
pub(crate) fn volume_target(node: &YamlNode) -> Option<String> {
    let target = match node.as_text() {
        Some(text) => text.split(':').take(2).last()?.to_owned(),
        None => member(node, "target").or_else(|| member(node, "source"))?,
    };
    Some(target.trim_end_matches('/').to_owned())
}

/// Normalizes `HOST:ADDRESS` to `HOST=ADDRESS`.
fn host_address(node: &YamlNode) -> Option<String> {
    let text = node.as_text()?;
    Some(if text.contains('=') {
        text.to_owned()
    } else {
        text.replacen(':', "=", 1)
    })
}

fn before_colon(node: &YamlNode) -> Option<String> {
    Some(node.as_text()?.split(':').next()?.to_owned())
}

fn file_target(node: &YamlNode) -> Option<String> {
    let name = node.as_text().map(str::to_owned);
    name.or_else(|| member(node, "target"))
        .or_else(|| member(node, "source"))
}

fn env_file_path(node: &YamlNode) -> Option<String> {
    node.as_text()
        .map(str::to_owned)
        .or_else(|| member(node, "path"))
}

fn member(node: &YamlNode, key: &str) -> Option<String> {
    node.get(key)?.as_text().map(str::to_owned)
}
