//! Rebases the relative paths of an included file onto the including file.

use crate::findings::Findings;
use crate::merge;
use crate::paths;
use crate::size::Size;
use crate::yaml::{Value, YamlNode};

/// A directory to prepend to paths. Each copy is charged to the size budget.
#[derive(Clone, Copy)]
pub(super) struct BaseDirectory<'a> {
    path: &'a str,
    findings: &'a Findings,
}

impl<'a> BaseDirectory<'a> {
    pub(super) fn new(path: &'a str, findings: &'a Findings) -> Self {
        Self { path, findings }
    }
}

/// Prepends `directory` to every relative path in a document.
pub(super) fn rebase(document: &mut YamlNode, directory: BaseDirectory<'_>) {
    let Some(document) = document.as_mapping_mut() else {
        return;
    };
    for entry in &mut document.entries {
        let children = entry.value.as_mapping_mut();
        for child in children
            .into_iter()
            .flat_map(|mapping| &mut mapping.entries)
        {
            match &*entry.key {
                "services" => rebase_service(&mut child.value, directory),
                "secrets" | "configs" => rebase_key(&mut child.value, "file", directory),
                _ => {}
            }
        }
    }
}

/// Rewrites the relative paths of one service.
pub(super) fn rebase_service(service: &mut YamlNode, directory: BaseDirectory<'_>) {
    let Some(service) = service.as_mapping_mut() else {
        return;
    };
    for key in ["env_file", "label_file"] {
        let Some(files) = service.get_mut(key) else {
            continue;
        };
        each_item(files, |file| match file.as_mapping() {
            Some(_) => rebase_key(file, "path", directory),
            None => rebase_text(file, directory, |path| {
                Some(paths::join(directory.path, path))
            }),
        });
    }
    if let Some(build) = service.get_mut("build") {
        match build.as_mapping() {
            Some(_) => rebase_build(build, directory),
            None => rebase_text(build, directory, |path| rebased(path, directory)),
        }
    }
    if let Some(volumes) = service.get_mut("volumes") {
        each_item(volumes, |volume| rebase_volume(volume, directory));
    }
}

fn rebase_build(build: &mut YamlNode, directory: BaseDirectory<'_>) {
    rebase_key(build, "context", directory);

    if let Some(contexts) = build.get_mut("additional_contexts") {
        *contexts = merge::pairs(contexts.clone());
    }
    for context in build.section_mut("additional_contexts") {
        let is_path = |text: &str| !text.contains(':');
        if context.value.as_text().is_some_and(is_path) {
            rebase_text(&mut context.value, directory, |path| {
                rebased(path, directory)
            });
        }
    }
}

fn rebase_volume(volume: &mut YamlNode, directory: BaseDirectory<'_>) {
    let is_bind = volume.get("type").and_then(YamlNode::as_text) == Some("bind");
    if is_bind {
        return rebase_key(volume, "source", directory);
    }
    rebase_text(volume, directory, |text| {
        let (source, rest) = text.split_once(':')?;
        let relative = source.starts_with('.');
        relative.then(|| format!("{}:{rest}", paths::join_explicit(directory.path, source)))
    });
}

fn rebase_key(node: &mut YamlNode, key: &str, directory: BaseDirectory<'_>) {
    if let Some(node) = node
        .as_mapping_mut()
        .and_then(|mapping| mapping.get_mut(key))
    {
        rebase_text(node, directory, |path| rebased(path, directory));
    }
}

/// Prepends `directory` to a relative path. Returns `None` for URLs and paths that start with `~`.
fn rebased(path: &str, directory: BaseDirectory<'_>) -> Option<String> {
    let is_relative = !path.starts_with('~') && !path.contains("://");
    is_relative.then(|| paths::join_explicit(directory.path, path))
}

fn rebase_text(
    node: &mut YamlNode,
    directory: BaseDirectory<'_>,
    change: impl Fn(&str) -> Option<String>,
) {
    let size = Size::bytes(directory.path.len());
    if directory.findings.charge_budget(size, node.at).is_some()
        && let Some(text) = node.as_text().and_then(change)
    {
        node.value = YamlNode::text(text, node.at).value;
    }
}

fn each_item(node: &mut YamlNode, visit: impl Fn(&mut YamlNode)) {
    match &mut node.value {
        Value::Sequence(items) => items.iter_mut().for_each(visit),
        _ => visit(node),
    }
}
