//! Rejects the labels of JACO in a compose file.
//!
//! The daemon accepts them in a bundle, which may come from an earlier version's backup. They have
//! no effect there, since the node removes them.

use crate::findings::Findings;
use crate::labels::RESERVED_LABELS;
use crate::yaml::{YamlEntry, YamlNode};

/// Checks a document whose `label_file` entries have been read.
pub(super) fn check(document: &YamlNode, findings: &Findings) {
    for section in ["services", "volumes", "networks"] {
        for YamlEntry { key, value, .. } in document.section(section) {
            check_labels(value, &format!("{section}.{key}.labels"), findings);

            if let Some(build) = value.get("build") {
                check_labels(build, &format!("{section}.{key}.build.labels"), findings);
            }
        }
    }
}

fn check_labels(owner: &YamlNode, path: &str, findings: &Findings) {
    let of_mapping = owner
        .section("labels")
        .iter()
        .map(|entry| (entry.key.as_str(), entry.key_at));
    let of_list = owner
        .items("labels")
        .iter()
        .filter_map(|item| Some((item.as_text()?.split('=').next()?, item.at)));

    for (label, at) in of_mapping.chain(of_list) {
        if RESERVED_LABELS.contains(&label) {
            let message = format!("the label {label} is reserved for JACO; rename or remove it");
            findings.invalid(at, path, message);
        }
    }
}
