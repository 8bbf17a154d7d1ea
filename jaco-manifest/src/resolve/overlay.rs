//! Merges the file of an environment, such as `jaco.staging.yaml`, over `jaco.yaml`.
//!
//! Mappings merge by key and `services` by name. Every other list is replaced, so that staging
//! never gets production's routes or variables in addition to its own.

use std::collections::{BTreeMap, BTreeSet};

use super::env_text::EnvText;
use super::variables::FileVariables;
use crate::dotenv::OuterVariables;
use crate::findings::Findings;
use crate::inputs::Source;
use crate::merge::{drop_resets, mapping_with};
use crate::paths;
use crate::position::FileId;
use crate::project_files::ProjectFiles;
use crate::values::id::PREVIEW_ENVIRONMENT;
use crate::yaml::{self, At, MergeTag, Value, YamlNode};

/// `jaco.yaml` with its overlay, if it has one.
pub(super) struct MergedJaco {
    /// `None` if a file is unusable.
    pub(super) document: Option<YamlNode>,
    /// Set if there is an overlay.
    pub(super) base: Option<BaseDeployment>,
}

/// The deployment that the files describe without the overlay.
pub(super) struct BaseDeployment {
    pub(super) name: String,
    /// The compose file of the environment, such as `compose.staging.yaml`.
    pub(super) own_file: String,
    pub(super) env_files: BTreeSet<String>,
    /// The env files that the environment names itself, and therefore shares on purpose.
    pub(super) shared_env_files: BTreeSet<String>,
}

impl BaseDeployment {
    /// Returns true if an env file is meant only for this deployment.
    pub(super) fn owns_env_file(&self, path: &str) -> bool {
        self.env_files.contains(path) && !self.shared_env_files.contains(path)
    }

    /// Reads the variables of its env files. Errors in them do not concern the environment.
    pub(super) fn variables(&self, files: &dyn ProjectFiles, at: At) -> FileVariables {
        let read = self.env_files.iter().filter_map(|path| {
            let outer = OuterVariables::fallback(&|_| None);
            EnvText::required(path.clone(), at, "").load(files, &Findings::default(), outer)
        });

        FileVariables::default().or(read.flatten().collect())
    }
}

/// Parses `jaco.yaml` and merges its overlay.
pub(super) fn load(
    jaco: &Source,
    file: FileId,
    files: &dyn ProjectFiles,
    findings: &Findings,
) -> MergedJaco {
    let document = yaml::parse(&jaco.text, file, findings);
    let source = files.inputs().and_then(|inputs| inputs.overlay.as_ref());
    let preview = files.inputs().and_then(|inputs| inputs.preview.as_deref());
    let overlay = match (source, preview) {
        (Some(source), _) => yaml::parse(&source.text, findings.open(&source.name), findings),
        (None, Some(_)) => yaml::parse("{}", file, findings),
        (None, None) => {
            return MergedJaco {
                document,
                base: None,
            };
        }
    };
    let Some((mut document, mut overlay)) = document.zip(overlay) else {
        return MergedJaco {
            document: None,
            base: None,
        };
    };

    let locate = |path: &str| paths::join(paths::parent(&jaco.name), path);
    let env_files = listed_paths(&document).chain([".env"]).map(locate);
    let environment = source
        .filter(|_| preview.is_none())
        .and_then(|source| source.name.rsplit('.').nth(1))
        .unwrap_or(PREVIEW_ENVIRONMENT);
    let mut base = BaseDeployment {
        name: text_of(&document, "deployment")
            .unwrap_or(&jaco.name)
            .to_owned(),
        own_file: format!("compose.{environment}.yaml"),
        env_files: env_files.collect(),
        shared_env_files: listed_paths(&overlay).map(locate).collect(),
    };

    match preview {
        Some(name) => {
            findings.accepts_previews.set(true);
            turn_into_preview(
                &mut document,
                &mut overlay,
                &format!("{}.{name}", base.name),
            );
            base.shared_env_files
                .extend(listed_paths(&document).map(locate));
        }
        None => {
            let has_dot_env = files.read(&locate(".env")).is_ok();
            check(&document, &overlay, &base.name, has_dot_env, findings);
        }
    }

    let mut merged = mapping_with(document, overlay, |key, lower, upper| match key {
        "services" => merge_services(lower, upper),
        _ => merge_values(key, lower, upper),
    });
    drop_resets(&mut merged);

    MergedJaco {
        document: Some(merged),
        base: Some(base),
    }
}

/// Renames the deployment, and replaces its variables with those of `previews.environment`. The
/// daemon makes all other changes, since it cannot trust a client to.
fn turn_into_preview(document: &mut YamlNode, overlay: &mut YamlNode, name: &str) {
    let at = document.get("deployment").unwrap_or(document).at;
    if let Some(keys) = overlay.as_mapping_mut() {
        keys.remove("deployment");
    }
    let Some(keys) = document.as_mapping_mut() else {
        return;
    };

    keys.set("deployment", at, YamlNode::text(name, at));
    keys.remove("environment");
    if let Some(previews) = keys.remove("previews")
        && let Some(sources) = previews.value.get("environment")
    {
        keys.set("environment", sources.at, sources.clone());
    }
}

/// Rejects what the overlay would share with the deployment `base`.
fn check(
    document: &YamlNode,
    overlay: &YamlNode,
    base: &str,
    has_dot_env: bool,
    findings: &Findings,
) {
    let file = findings.file_name(overlay.at.file);
    let inherits = |key| {
        overlay
            .get(key)
            .is_none_or(|node| node.is_null() && node.merge == MergeTag::None)
    };

    if text_of(overlay, "deployment").is_none_or(|name| name == base) {
        let at = overlay.get("deployment").unwrap_or(overlay).at;
        let message = format!("{file} must set `deployment` to a name other than {base:?}");
        findings.invalid(at, "deployment", message);
    }

    if inherits("routes") && !document.items("routes").is_empty() {
        let message = format!(
            "{file} would take the domains of {base}; give it its own `routes`, or `routes: []`"
        );
        findings.invalid(overlay.at, "routes", message);
    }

    // Each deployment has its own variables in the cluster, and each command its own shell.
    let is_shared = |source: &YamlNode| !matches!(source.as_text(), Some("cluster" | "shell"));
    let is_unset = |node: &YamlNode| node.get("environment").is_none_or(YamlNode::is_null);
    let reads_base = if inherits("environment") && !is_unset(document) {
        sources_of(document).iter().any(is_shared)
    } else {
        has_dot_env && (is_unset(overlay) || is_reset(overlay, "environment"))
    };
    if reads_base {
        let message = format!(
            "{file} would read the variables of {base}; give it its own `environment`, such as \
             `environment: []`, or repeat the sources that both share"
        );
        findings.invalid(overlay.at, "environment", message);
    }
}

fn is_reset(node: &YamlNode, key: &str) -> bool {
    node.get(key)
        .is_some_and(|value| value.merge == MergeTag::Reset)
}

/// Writes a valid merged document as YAML. Each route and service gets a line, for diffs.
pub(super) fn to_text(document: &YamlNode) -> String {
    let mut text = String::new();

    for entry in document
        .as_mapping()
        .iter()
        .flat_map(|mapping| &mapping.entries)
    {
        text.extend([&entry.key, ":"]);
        let items = entry.value.as_sequence().unwrap_or_default();
        if items.is_empty() {
            text.push(' ');
            yaml::write_json(&entry.value, &mut text);
        }
        for item in items {
            text.push_str("\n  - ");
            yaml::write_json(item, &mut text);
        }
        text.push('\n');
    }

    text
}

fn merge_values(_: &str, lower: YamlNode, upper: YamlNode) -> YamlNode {
    mapping_with(lower, upper, merge_values)
}

fn merge_services(lower: YamlNode, upper: YamlNode) -> YamlNode {
    let lists = lower.as_sequence().zip(upper.as_sequence());
    let Some((inherited, own)) = lists.filter(|_| upper.merge == MergeTag::None) else {
        return mapping_with(lower, upper, merge_values);
    };

    let names = inherited.iter().map(|service| text_of(service, "name"));
    let mut positions: BTreeMap<Option<&str>, usize> = names.zip(0..).collect();
    let mut services = inherited.to_vec();

    // A name that the overlay repeats is appended, so that decoding reports it.
    for service in own {
        match positions.remove(&text_of(service, "name")) {
            Some(index) => {
                services[index] =
                    mapping_with(inherited[index].clone(), service.clone(), merge_values);
            }
            None => services.push(service.clone()),
        }
    }

    YamlNode::new(Value::Sequence(services), upper.at)
}

fn text_of<'a>(node: &'a YamlNode, key: &str) -> Option<&'a str> {
    node.get(key)?.as_text()
}

fn sources_of(document: &YamlNode) -> &[YamlNode] {
    let sources = document.get("environment").filter(|node| !node.is_empty());

    sources.map_or(&[], |node| {
        node.as_sequence().unwrap_or(std::slice::from_ref(node))
    })
}

fn listed_paths(document: &YamlNode) -> impl Iterator<Item = &str> {
    sources_of(document).iter().filter_map(YamlNode::as_text)
}
