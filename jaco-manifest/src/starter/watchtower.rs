//! Translates the labels and settings of Watchtower into `update`.
//!
//! A service gets `roll` only if it is certain that Watchtower would replace it, and it has a
//! health check and no volumes. In doubt it gets `notify`.

use std::collections::BTreeMap;

use super::service::StarterService;
use crate::image_update_key::MAX_WATCHED_SERVICES;
use crate::values::image_reference::built_for;
use crate::yaml::YamlNode;

const LABELS: &str = "com.centurylinklabs.watchtower.";

/// The flags and variables that neither limit what is updated, nor when.
const HARMLESS: [&str; 9] = [
    "cleanup",
    "debug",
    "include-",
    "interval",
    "label-enable",
    "log-",
    "notification",
    "poll-interval",
    "rolling-restart",
];

/// Returns a line for the entry of each service that needs one, by name.
pub(super) fn settings<'a>(services: &[StarterService<'a>]) -> BTreeMap<&'a str, &'static str> {
    let (towers, others): (Vec<_>, Vec<_>) = services
        .iter()
        .partition(|service| service.image_name() == "watchtower");
    let options: Vec<String> = towers.iter().flat_map(|tower| options(tower)).collect();

    let covers_all = !towers.is_empty() && !options.iter().any(|option| option == "label-enable");
    let is_restricted = towers.iter().any(|tower| is_unusual(tower))
        || options
            .iter()
            .any(|option| !HARMLESS.iter().any(|start| option.starts_with(start)));
    let is_watched = |service: &&StarterService<'_>| {
        flag(service, "enable").unwrap_or(covers_all || flag(service, "monitor-only") == Some(true))
    };

    let mut by_image: BTreeMap<&str, Vec<&StarterService<'a>>> = BTreeMap::new();
    for service in others {
        let image = service.node.get("image").and_then(YamlNode::as_text);
        by_image
            .entry(image.unwrap_or_default())
            .or_default()
            .push(service);
    }

    let updates = by_image
        .iter()
        .filter(|(image, users)| users.iter().all(|user| follows_tag(image, user)))
        .filter_map(|(_, users)| {
            let name = users.iter().copied().find(is_watched)?.name;
            let rolls =
                !is_restricted && users.iter().all(|user| is_watched(user) && is_plain(user));

            let line = if rolls {
                "    update: roll # replaces Watchtower; waits a day after the tag has moved\n"
            } else {
                "    update: notify # replaces Watchtower, but only reports; `roll` also updates\n"
            };
            Some((name, line))
        });
    let stopped = towers.iter().map(|tower| {
        let mode = tower
            .node
            .get("deploy")
            .and_then(|deploy| deploy.get("mode"));
        let line = match mode.and_then(YamlNode::as_text) {
            Some("global") => "    # Remove Watchtower: it must not replace JACO's containers.\n",
            _ => "    replicas: 0 # Watchtower must not replace JACO's containers\n",
        };
        (tower.name, line)
    });

    updates.take(MAX_WATCHED_SERVICES).chain(stopped).collect()
}

/// Returns true if Watchtower names containers, has arguments elsewhere, or may not run at all.
fn is_unusual(tower: &StarterService<'_>) -> bool {
    let is_name = |word: &str| !word.starts_with('-') && word.parse::<u64>().is_err();

    tower.command().any(is_name)
        || ["entrypoint", "deploy", "scale"]
            .iter()
            .any(|key| tower.node.get(key).is_some())
}

/// Returns the arguments and variables that are not turned off, spelled like `label-enable`.
fn options(tower: &StarterService<'_>) -> Vec<String> {
    let flags = tower
        .command()
        .filter(|word| word.parse::<u64>().is_err())
        .map(|word| word.split_once('=').unwrap_or((word, "true")));
    let variables = tower
        .environment
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix("WATCHTOWER_")?, *value)));

    flags
        .chain(variables)
        .filter(|(_, value)| boolean(value) != Some(false))
        .map(|(name, _)| {
            name.trim_start_matches('-')
                .to_lowercase()
                .replace('_', "-")
        })
        .collect()
}

fn flag(service: &StarterService<'_>, name: &str) -> Option<bool> {
    boolean(service.label(&format!("{LABELS}{name}"))?)
}

/// Parses a boolean as Go does.
fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

fn follows_tag(image: &str, service: &StarterService<'_>) -> bool {
    let pull_policy = service.node.get("pull_policy").and_then(YamlNode::as_text);

    !image.contains('@')
        && built_for(image).is_none()
        && service.node.get("build").is_none()
        && !matches!(pull_policy, Some("never" | "build"))
}

/// Returns true if a service has a health check, has no volumes, and turns on no Watchtower label
/// other than `enable`.
fn is_plain(service: &StarterService<'_>) -> bool {
    service.node.get("healthcheck").is_some()
        && service.node.items("volumes").is_empty()
        && service.node.items("volumes_from").is_empty()
        && service
            .labels_below(LABELS)
            .all(|(key, label)| key == "enable" || boolean(label.text) == Some(false))
}
