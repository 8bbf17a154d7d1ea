//! Tests that every honoured compose key either appears in `benches/parity` or is listed as not
//! comparable with docker-compose.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use jaco_core::manifest::KeyClass;
use jaco_core::manifest::classify::honoured_keys;

use crate::support::{JACO, Project};

#[test]
fn every_honoured_key_is_compared_or_listed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut seen = BTreeSet::new();
    let entries = fs::read_dir(root.join("benches/parity")).unwrap();
    let entries = entries.map(|entry| entry.unwrap().path());
    for topic in entries.filter(|path| path.is_dir()) {
        let file = topic.join("compose.yaml");
        let resolved = Project::default().resolve(JACO, &fs::read_to_string(&file).unwrap());
        assert!(!resolved.keys.is_empty(), "{}", file.display());
        for used in resolved.keys {
            assert_eq!(used.class, KeyClass::Honoured, "{}", used.path);
            let parts: Vec<&str> = used.path.split('.').collect();
            seen.insert(match parts[..] {
                ["services", _, ref key @ ..] => key.join("."),
                _ => format!("{}:", used.path),
            });
        }
    }
    let page = fs::read_to_string(root.join("benches/parity/allowed.md")).unwrap();
    for key in honoured_keys() {
        let listed = page.contains(&format!("\n| `{key}` |"));
        assert!(seen.contains(&key) != listed, "{key}: listed {listed}");
    }
}
