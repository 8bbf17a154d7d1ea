//! Checks that no payload of the codec changes its shape without a new version.
//!
//! `payloads/<version>.txt` has the definitions of the payloads that this version last changed, and
//! of all types inside them. To change one, raise its version in `payloads!`, and run this test
//! with `JACO_WRITE_DOCS=1`.

use std::collections::BTreeMap;
use std::fs;

use jaco_core::hash::sha256_hex;

use crate::workspace_rules::{product_sources, root};

/// The hash of the file of each released version.
const RELEASED: [(&str, &str); 2] = [
    (
        "0.2",
        "e88e9a96df4d9c3ca50d3446b71506902d33b3e2018af88014d7afdd78d899b6",
    ),
    (
        "0.3",
        "59304698bb3753efcc163abb0040addbabccb1c1386e8a78297a2f4e03d52a38",
    ),
];

/// Definitions of types, by name.
type Shapes = BTreeMap<String, String>;

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
}

/// Returns the serializable types of a file, without all that does not affect their JSON.
fn definitions(source: &str) -> Shapes {
    let mut shapes = Shapes::new();
    let mut item: Vec<String> = Vec::new();
    let mut lines = source.lines();

    while let Some(line) = lines.next() {
        let code = ["pub(crate) ", "pub(super) ", "pub "]
            .iter()
            .fold(line.trim().to_owned(), |code, visibility| {
                code.replace(visibility, "")
            });

        if code == "#[serde(skip)]" {
            lines.next();
        } else if !code.starts_with("//") && !code.starts_with("#[error") {
            item.push(code);
        }

        let ends_item = !line.starts_with([' ', '/']) && line.ends_with(['}', ';']);
        if ends_item {
            shapes.extend(definition(&std::mem::take(&mut item)));
        }
    }
    shapes
}

fn definition(lines: &[String]) -> Option<(String, String)> {
    let start = lines
        .iter()
        .position(|line| line.starts_with(char::is_lowercase))?;
    let mut head = words(&lines[start]);
    let is_serialized = lines[..start].iter().any(|line| line.contains("Serialize"));
    if head.next()? != "type" && !is_serialized {
        return None;
    }

    let attributes = lines[..start]
        .iter()
        .filter(|line| line.starts_with("#[serde"));
    let kept: Vec<&str> = attributes
        .chain(&lines[start..])
        .map(String::as_str)
        .collect();

    // Comments decide where the formatter breaks lines and adds trailing commas.
    Some((head.next()?.to_owned(), kept.join(" ").replace(", }", " }")))
}

/// Adds the types that `text` names, and the types inside them.
fn collect(text: &str, all: &Shapes, found: &mut Shapes) {
    for name in words(text) {
        if let Some(shape) = all.get(name)
            && found.insert(name.to_owned(), shape.clone()).is_none()
        {
            collect(shape, all, found);
        }
    }
}

/// Returns the shapes of the payloads, by the version that each declares.
fn shapes_by_version(sources: &[String]) -> BTreeMap<String, Shapes> {
    let all: Shapes = sources
        .iter()
        .flat_map(|source| definitions(source))
        .collect();
    let rows = sources
        .iter()
        .filter_map(|source| source.split_once("\npayloads! {\n"))
        .flat_map(|(_, rest)| rest.lines().take_while(|line| *line != "}"));

    let mut versions = BTreeMap::new();
    for row in rows {
        let mut parts = row.split(['(', ')']);
        let payload = parts.next().unwrap();
        let version = parts.next().unwrap().replace(", ", ".");
        collect(payload, &all, versions.entry(version).or_default());
    }
    versions
}

fn core_sources() -> Vec<String> {
    product_sources()
        .into_iter()
        .filter(|(path, _)| path.starts_with("jaco-core/"))
        .map(|(_, source)| source)
        .collect()
}

fn file_of(version: &str) -> std::path::PathBuf {
    root().join(format!("jaco-testkit/tests/payloads/{version}.txt"))
}

/// Returns the names of the types that differ from the file of their version.
fn changed_types(sources: &[String]) -> Vec<String> {
    let mut changed = Vec::new();

    for (version, mut shapes) in shapes_by_version(sources) {
        let recorded = fs::read_to_string(file_of(&version)).unwrap_or_default();
        shapes.retain(|_, shape| recorded.lines().all(|line| line != shape));
        changed.extend(shapes.into_keys());
    }
    changed
}

#[test]
fn payloads_have_the_shape_of_their_version() {
    let sources = core_sources();

    if std::env::var_os("JACO_WRITE_DOCS").is_some() {
        for (version, shapes) in shapes_by_version(&sources) {
            if RELEASED.iter().all(|(released, _)| *released != version) {
                let text: String = shapes.into_values().map(|shape| shape + "\n").collect();
                fs::write(file_of(&version), text).unwrap();
            }
        }
    }

    let changed = changed_types(&sources);
    assert!(
        changed.is_empty(),
        "raise the version of each payload that contains {changed:?}"
    );
}

#[test]
fn shapes_of_released_versions_are_unchanged() {
    for (version, hash) in RELEASED {
        assert_eq!(sha256_hex(&fs::read(file_of(version)).unwrap()), hash);
    }
}

#[test]
fn new_field_or_variant_is_found_at_any_depth() {
    for (head, addition, name) in [
        ("enum HookKind {", "WarmUp,", "HookKind"),
        ("struct ApiExposure {", "deny: Vec<String>,", "ApiExposure"),
        ("enum OperationEnvelope {", "Tenth,", "OperationEnvelope"),
    ] {
        let planted: Vec<String> = core_sources()
            .iter()
            .map(|source| source.replace(head, &format!("{head}\n    {addition}")))
            .collect();

        assert!(changed_types(&planted).contains(&name.to_owned()), "{name}");
    }
}
