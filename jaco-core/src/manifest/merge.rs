//! Lays one compose node over another, as compose does for `extends` and `include`.
//!
//! Mappings merge, lists append, scalars are replaced; keys that hold sets, pairs or commands
//! have rules of their own, under which a list and a mapping of one thing merge with each other. A
//! null says nothing, `!override` replaces what is below it, `!reset` removes it.

use std::collections::BTreeSet;

use indexmap::IndexMap;

use super::compose::port_identity;
use super::yaml::{At, Mapping, MergeTag, Value, YamlEntry, YamlNode};

/// Bytes of a host name, by RFC 1035.
const MAX_HOST_NAME: usize = 255;

/// How a key's two values become one.
#[derive(Clone, Copy)]
enum Rule {
    /// The upper value alone.
    Replace,
    /// `KEY=value` lists and mappings merge by key.
    Pairs,
    /// Names, as a list or as keys with settings.
    Names,
    /// Hosts with their addresses, as a list or as keys.
    Hosts,
    /// Lists whose items are told apart by what the function says.
    Items(fn(&YamlNode) -> Option<String>),
    /// By the kind of the values.
    Natural,
}

/// Service keys that do not merge by the kind of their values.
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
    ("label_file", Rule::Items(whole)),
    ("dns", Rule::Items(whole)),
    ("dns_search", Rule::Items(whole)),
    ("dns_opt", Rule::Items(whole)),
];

/// The service `over`, with whatever `base` has and it does not change.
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

/// A whole document over another: sections merge by name, services by the rules of services.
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

/// A network, volume, secret or config over another.
fn declared(base: YamlNode, over: YamlNode) -> YamlNode {
    mapping_with(base, over, |key, base, over| match key {
        "labels" | "driver_opts" => merge(base, over, Rule::Pairs),
        _ => merge(base, over, Rule::Natural),
    })
}

/// Removes what `!reset` marks; to be called once nothing merges any more.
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

/// By kind: mappings merge, lists append what they do not have, the rest is replaced.
fn natural(_: &str, base: YamlNode, over: YamlNode) -> YamlNode {
    match (&base.value, &over.value) {
        _ if over.merge != MergeTag::None => over,
        _ if over.is_null() => base,
        (Value::Mapping(_), Value::Mapping(_)) => mapping_with(base, over, natural),
        (Value::Sequence(_), Value::Sequence(_)) => items(base, over, whole),
        _ => over,
    }
}

/// Merges two mappings key by key; anything else is replaced whole.
fn mapping_with(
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

/// The items of both lists; an upper item takes the place of the lower one it stands for.
fn items(base: YamlNode, over: YamlNode, identity: fn(&YamlNode) -> Option<String>) -> YamlNode {
    let (Value::Sequence(mut items), Value::Sequence(upper)) = (base.value, &over.value) else {
        return over;
    };
    let replaced: BTreeSet<String> = upper.iter().filter_map(identity).collect();
    items.retain(|item| identity(item).is_none_or(|name| !replaced.contains(&name)));
    items.extend(upper.iter().cloned());
    YamlNode::new(Value::Sequence(items), over.at)
}

/// Driver options belong to their driver: another driver starts from nothing.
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

/// `build: ./dir` is short for its `context`.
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

/// A test is a command, which is replaced and never appended to.
fn healthcheck(base: YamlNode, over: YamlNode) -> YamlNode {
    mapping_with(base, over, |_, base, over| merge(base, over, Rule::Replace))
}

/// `[A=1, B]` as `{A: "1", B: null}`.
pub(crate) fn pairs(node: YamlNode) -> YamlNode {
    as_mapping(node, |text, at| match text.split_once('=') {
        Some((key, value)) => YamlEntry::new(key, YamlNode::text(value, at)),
        None => YamlEntry::new(text, YamlNode::null(at)),
    })
}

/// `[a, b]` as `{a: null, b: null}`.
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
            // Not text, which decoding will report.
            None => YamlEntry::new(index.to_string(), item),
        });
    YamlNode::new(Value::Mapping(entries.collect()), node.at)
}

/// `{a: 1.1.1.1, b: [2.2.2.2]}` as `[a=1.1.1.1, b=2.2.2.2]`.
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
            // Not a host and an address, which decoding will report.
            _ => address.clone(),
        }));
    }
    YamlNode::new(Value::Sequence(items), node.at)
}

/// One value as a list of itself.
fn listed(node: YamlNode) -> YamlNode {
    match node.value {
        Value::Scalar(_) if !node.is_null() => {
            let at = node.at;
            YamlNode::new(Value::Sequence(vec![node]), at)
        }
        _ => node,
    }
}

/// A quoted `1` and a plain one are the same.
fn whole(node: &YamlNode) -> Option<String> {
    let text = node.as_text().map(str::to_owned);
    text.or_else(|| Some(super::yaml::to_value(node).to_string()))
}

/// The target of `SOURCE:TARGET[:…]` or of the long form, whose target may be its source.
pub(crate) fn volume_target(node: &YamlNode) -> Option<String> {
    let target = match node.as_text() {
        Some(text) => text.split(':').take(2).last()?.to_owned(),
        None => member(node, "target").or_else(|| member(node, "source"))?,
    };
    Some(target.trim_end_matches('/').to_owned())
}

/// `HOST=ADDRESS` and `HOST:ADDRESS` are the same.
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
