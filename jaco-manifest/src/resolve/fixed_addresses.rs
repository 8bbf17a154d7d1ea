//! Rejects uses of a fixed address. `ipv4_address` is ignored because JACO assigns addresses, which
//! is harmless unless a service refers to that address elsewhere.

use std::collections::BTreeMap;

use crate::findings::Findings;
use crate::read::{Path, View};
use crate::yaml::{Value, YamlNode};

/// Records a violation for each value that contains the `ipv4_address` of a service.
pub(super) fn check(document: &YamlNode, findings: &Findings) {
    let mut owners = BTreeMap::new();
    for service in document.section("services") {
        for network in service.value.section("networks") {
            let address = network
                .value
                .get("ipv4_address")
                .filter(|it| !it.is_empty());
            owners.extend(address.and_then(YamlNode::as_text).zip(Some(&*service.key)));
        }
    }
    if let Some(node) = document.get("services").filter(|_| !owners.is_empty()) {
        let path = &Path::Key(&Path::Root, "services");
        refuse_mentions(
            View {
                node,
                path,
                findings,
            },
            &owners,
        );
    }
}

fn refuse_mentions(view: View<'_>, owners: &BTreeMap<&str, &str>) -> Option<()> {
    match &view.node.value {
        Value::Mapping(_) => view.each_entry(|key, _, value| {
            if key != "ipv4_address" && !key.starts_with("x-") {
                refuse_mentions(value, owners);
            }
        }),
        Value::Sequence(_) => view.each_item(|item| {
            refuse_mentions(item, owners);
        }),
        _ => {
            let mut words = view
                .node
                .as_text()?
                .split(|c: char| !c.is_ascii_digit() && c != '.');
            let (address, service) = words.find_map(|word| owners.get_key_value(word))?;
            view.invalid(format!(
                "{} relies on {address}, the ipv4_address of service {service:?}, but JACO \
                 assigns addresses; use the name {service:?}, or remove ipv4_address",
                view.name()
            ))
        }
    }
}
