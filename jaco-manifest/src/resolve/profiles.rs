//! Compose profiles. A service that lists profiles runs only if one of them is enabled.

use std::collections::BTreeSet;

use crate::findings::{Findings, listed};
use crate::yaml::{YamlEntry, YamlNode};

/// Removes the inactive services from the document and returns them.
pub(super) fn select(
    document: &mut YamlNode,
    on: &BTreeSet<&str>,
    findings: &Findings,
) -> Vec<YamlEntry> {
    let Some(services) = document
        .get_mut("services")
        .and_then(YamlNode::as_mapping_mut)
    else {
        return Vec::new();
    };
    let is_off = |entry: &mut YamlEntry| {
        profiles(entry).next().is_some()
            && !on.contains("*")
            && !profiles(entry).any(|profile| on.contains(profile))
    };
    let off: Vec<YamlEntry> = services.entries.extract_if(.., is_off).collect();
    if let (Some(first), []) = (off.first(), &*services.entries) {
        let known: BTreeSet<&str> = off.iter().flat_map(profiles).collect();
        let message = format!(
            "every service is in a disabled profile; enable one with --profile, or with \
             COMPOSE_PROFILES in .env; profiles: {}",
            listed(known.into_iter())
        );
        findings.invalid(first.key_at, "services", message);
    }
    off
}

fn profiles(service: &YamlEntry) -> impl Iterator<Item = &str> {
    service
        .value
        .items("profiles")
        .iter()
        .filter_map(YamlNode::as_text)
}
