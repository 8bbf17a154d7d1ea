//! The parts of a compose service that proxies read.

use std::collections::{BTreeMap, BTreeSet};

use crate::compose::{tcp_port, web_port};
use crate::merge::{volume_source, volume_target};
use crate::yaml::{YamlEntry, YamlNode};

/// Maximum length of a label that is interpreted, since many routes can refer to one label.
const MAX_LABEL: usize = 4_096;

/// A label with the original spelling of its key, which matters for users and headers.
#[derive(Clone, Copy)]
pub(super) struct Label<'a> {
    pub(super) key: &'a str,
    pub(super) text: &'a str,
}

impl Label<'_> {
    /// Shortens the key to its last `length` bytes.
    pub(super) fn suffix(self, length: usize) -> Self {
        let key = &self.key[self.key.len() - length..];
        Self { key, ..self }
    }
}

pub(super) struct StarterService<'a> {
    pub(super) name: &'a str,
    pub(super) node: &'a YamlNode,
    /// The labels by lower-case key, including those under `deploy`, where Swarm stacks put them.
    pub(super) labels: BTreeMap<String, Label<'a>>,
    pub(super) environment: BTreeMap<&'a str, &'a str>,
    /// The port that proxies probably use if none is specified: the lowest. The image can have
    /// others.
    pub(super) default_port: u16,
}

impl<'a> StarterService<'a> {
    pub(super) fn new(YamlEntry { key, value, .. }: &'a YamlEntry) -> Self {
        let owners = [value].into_iter().chain(value.get("deploy"));
        let labels = owners.flat_map(|owner| pairs(owner, "labels"));
        let exposed = value.items("expose").iter().filter_map(YamlNode::as_text);
        let published = value.items("ports").iter().filter_map(tcp_port);
        let lowest = exposed.filter_map(last_number).chain(published).min();
        Self {
            name: &key[..key.floor_char_boundary(128)],
            node: value,
            labels: labels
                .map(|(key, text)| (key.to_ascii_lowercase(), Label { key, text }))
                .collect(),
            environment: pairs(value, "environment").collect(),
            default_port: lowest.unwrap_or(80),
        }
    }

    pub(super) fn label(&self, key: &str) -> Option<&'a str> {
        self.labels.get(&key.to_ascii_lowercase()).map(|it| it.text)
    }

    /// Returns the labels that start with `prefix`, with the prefix removed.
    pub(super) fn labels_below(&self, prefix: &str) -> impl Iterator<Item = (&str, Label<'a>)> {
        let labels = self.labels.range(prefix.to_owned()..);
        labels.map_while(move |(key, label)| {
            let key = key.strip_prefix(prefix)?;
            Some((key, label.suffix(key.len())))
        })
    }

    /// Returns true if a label under `deploy` starts with `prefix`.
    pub(super) fn has_deploy_label(&self, prefix: &str) -> bool {
        let deploy = self.node.get("deploy").into_iter();
        let mut labels = deploy.flat_map(|deploy| pairs(deploy, "labels"));

        labels.any(|(key, _)| key.to_ascii_lowercase().starts_with(prefix))
    }

    /// Returns the keys of the service's networks, or `None` if it has a `network_mode`.
    pub(super) fn networks(&self) -> Option<BTreeSet<&'a str>> {
        let mut names: BTreeSet<&str> = pairs(self.node, "networks").map(|(key, _)| key).collect();
        if names.is_empty() {
            names.insert("default");
        }
        self.node.get("network_mode").is_none().then_some(names)
    }

    /// Returns the name of the service's image, without its registry, owner and tag.
    pub(super) fn image_name(&self) -> &'a str {
        let image = self.node.get("image").and_then(YamlNode::as_text);
        let name = image.unwrap_or_default().rsplit('/').next();
        name.and_then(|name| name.split([':', '@']).next())
            .unwrap_or_default()
    }

    /// Returns the arguments of `command`.
    pub(super) fn command(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let listed = self
            .node
            .items("command")
            .iter()
            .filter_map(YamlNode::as_text);
        let line = self.node.get("command").and_then(YamlNode::as_text);
        let words = line.unwrap_or_default().split_whitespace();

        listed.chain(words.map(|word| word.trim_matches(['"', '\''])))
    }

    /// Returns the path on the host of a file that is bound into the container at `path`.
    pub(super) fn host_path(&self, path: &str) -> Option<String> {
        let paths = self.node.items("volumes").iter().filter_map(|volume| {
            let rest = path.strip_prefix(volume_target(volume)?.trim_end_matches('/'))?;
            let is_below = rest.is_empty() || rest.starts_with('/');
            is_below.then_some((rest, volume_source(volume)?))
        });
        let (rest, source) = paths.min_by_key(|(rest, _)| rest.len())?;
        let is_bind = source.starts_with(['.', '/']);
        is_bind.then(|| format!("{}{rest}", source.trim_end_matches('/')))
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

/// Returns the port in a text such as `8080/tcp`.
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
    // The replacement is not a valid rule, name, path or value, so the route is commented out.
    entries.chain(items).map(|(key, text)| {
        (
            key,
            if text.len() > MAX_LABEL {
                "(too\nlong)"
            } else {
                text
            },
        )
    })
}
