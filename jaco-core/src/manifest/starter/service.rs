//! The parts of a compose service that proxies read.

use std::collections::BTreeMap;

use crate::manifest::compose::web_port;
use crate::manifest::yaml::{YamlEntry, YamlNode};

/// Maximum length of a label that is interpreted, since many routes can refer to one label.
const MAX_LABEL: usize = 4_096;

pub(super) struct StarterService<'a> {
    pub(super) name: &'a str,
    pub(super) node: &'a YamlNode,
    /// The labels by lower-case key, including those under `deploy`, where Swarm stacks put them.
    pub(super) labels: BTreeMap<String, &'a str>,
    pub(super) environment: BTreeMap<&'a str, &'a str>,
    /// The port that proxies use if none is specified.
    pub(super) default_port: u16,
}

impl<'a> StarterService<'a> {
    pub(super) fn new(YamlEntry { key, value, .. }: &'a YamlEntry) -> Self {
        let owners = [value].into_iter().chain(value.get("deploy"));
        let labels = owners.flat_map(|owner| pairs(owner, "labels"));
        let exposed = value.items("expose").first().and_then(YamlNode::as_text);
        Self {
            name: &key[..key.floor_char_boundary(128)],
            node: value,
            labels: labels
                .map(|(key, text)| (key.to_ascii_lowercase(), text))
                .collect(),
            environment: pairs(value, "environment").collect(),
            default_port: exposed.and_then(last_number).unwrap_or(80),
        }
    }

    pub(super) fn label(&self, key: &str) -> Option<&'a str> {
        self.labels.get(&key.to_ascii_lowercase()).copied()
    }

    /// Returns the labels that start with `prefix`, with the prefix removed.
    pub(super) fn labels_below(&self, prefix: &str) -> impl Iterator<Item = (&str, &'a str)> {
        let labels = self.labels.range(prefix.to_owned()..);
        labels.map_while(move |(key, text)| Some((key.strip_prefix(prefix)?, *text)))
    }

    /// Returns the entries of `ports` that publish 80 or 443.
    pub(super) fn web_ports(&self) -> impl Iterator<Item = &'a YamlNode> {
        self.node
            .items("ports")
            .iter()
            .filter(|port| web_port(port).is_some())
    }

    pub(super) fn has_addresses(&self) -> bool {
        let mode = self.node.get("network_mode").and_then(YamlNode::as_text);
        matches!(mode, None | Some("" | "bridge" | "default"))
    }
}

/// Returns the port in a text such as `/api/v1* {{upstreams h2c 8080}}`.
pub(super) fn last_number(text: &str) -> Option<u16> {
    let mut numbers = text.rsplit(|c: char| !c.is_ascii_digit());
    let last = numbers.find(|digits| !digits.is_empty())?;
    last.parse().ok().filter(|port| *port > 0)
}

/// Returns the pairs of a mapping, or of a list of `KEY=value`.
fn pairs<'a>(owner: &'a YamlNode, key: &str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
    let entries = owner.section(key).iter();
    let entries = entries.map(|it| (&*it.key, it.value.as_text().unwrap_or_default()));
    let items = owner.items(key).iter().filter_map(YamlNode::as_text);
    let items = items.map(|text| text.split_once('=').unwrap_or((text, "")));
    // The replacement is not a valid rule, name or path, so the route is commented out.
    entries.chain(items).map(|(key, text)| {
        (
            key,
            if text.len() > MAX_LABEL {
                "(too long)"
            } else {
                text
            },
        )
    })
}
