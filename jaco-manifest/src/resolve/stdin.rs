//! Rejects keys that need a base directory when the compose file is read from standard input.

use crate::findings::Findings;
use crate::read::Path;
use crate::yaml::{Mapping, Value, YamlNode};

/// Rejects and removes `include`, `extends`, `env_file`, `label_file` and file sources.
pub(super) fn refuse(document: &mut YamlNode, findings: &Findings) {
    let Some(document) = document.as_mapping_mut() else {
        return;
    };
    remove(document, "include", &Path::Root, findings);
    each(document, "services", |service, path| {
        remove(service, "extends", path, findings);
        remove(service, "env_file", path, findings);
        remove(service, "label_file", path, findings);
    });
    for section in ["secrets", "configs"] {
        each(document, section, |source, path| {
            if let Some(file) = source.get_mut("file") {
                report(file, "file", path, findings);
                file.value = Value::Unknown;
            }
        });
    }
}

fn remove(mapping: &mut Mapping, key: &str, path: &Path<'_>, findings: &Findings) {
    if let Some(entry) = mapping.remove(key) {
        report(&entry.value, key, path, findings);
    }
}

fn report(node: &YamlNode, key: &str, path: &Path<'_>, findings: &Findings) {
    let path = Path::Key(path, key);
    let message =
        format!("{path} needs a base directory, and a compose file from standard input has none");
    findings.invalid(node.at, path, message);
}

fn each(document: &mut Mapping, section: &str, mut visit: impl FnMut(&mut Mapping, &Path<'_>)) {
    let section_path = Path::Key(&Path::Root, section);
    let section = document.get_mut(section).and_then(YamlNode::as_mapping_mut);
    for entry in section.into_iter().flat_map(|mapping| &mut mapping.entries) {
        let path = Path::Key(&section_path, &entry.key);
        if let Some(mapping) = entry.value.as_mapping_mut() {
            visit(mapping, &path);
        }
    }
}
