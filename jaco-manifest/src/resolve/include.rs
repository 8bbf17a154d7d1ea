//! Resolves `include`: merges other compose files and rebases their paths onto this one.

use std::collections::BTreeSet;

use indexmap::IndexMap;

use super::env_text::EnvText;
use super::extends;
use super::loader::Loader;
use super::overlay::BaseDeployment;
use super::rebase::{BaseDirectory, rebase};
use super::variables::FileVariables;
use crate::bounds::{MAX_INCLUDES, MAX_MERGED_FILES};
use crate::classify::{self, KeyUse};
use crate::dotenv;
use crate::dotenv::OuterVariables;
use crate::merge;
use crate::paths;
use crate::read::{Path, View, list, non_empty, strings};
use crate::yaml::{At, Value, YamlEntry, YamlNode, to_value};

/// Maximum nesting depth of includes.
const MAX_DEPTH: usize = 16;
/// The sections that an included file can add to.
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

/// Merges the document over the files that it includes. `name` is the file's path.
pub(super) fn resolve(
    document: YamlNode,
    name: &str,
    loader: &Loader<'_>,
    variables: &FileVariables,
    owner: Option<&BaseDeployment>,
    keys: &mut Vec<KeyUse>,
) -> YamlNode {
    let mut includer = Includer {
        loader,
        owner,
        keys,
        open: vec![paths::join("", name)],
        classified: BTreeSet::new(),
        count: 0,
    };
    includer.document(document, "", variables)
}

/// The entries of the included files, by section and name.
type Sections = IndexMap<String, IndexMap<String, YamlEntry>>;

struct Includer<'a> {
    loader: &'a Loader<'a>,
    /// The deployment from which an environment has inherited the including file.
    owner: Option<&'a BaseDeployment>,
    keys: &'a mut Vec<KeyUse>,
    /// The stack of files being included, as paths for `ProjectFiles`.
    open: Vec<String>,
    /// Files whose keys have already been added to `keys`.
    classified: BTreeSet<String>,
    /// The number of files included so far.
    count: usize,
}

/// One entry of `include`.
struct Included {
    /// The files to include. Later ones override earlier ones.
    paths: Vec<String>,
    project_directory: Option<String>,
    env_files: Vec<String>,
    at: At,
    path: String,
}

impl Includer<'_> {
    /// Resolves the includes of one file. `directory` is relative to the first file's directory.
    fn document(
        &mut self,
        mut document: YamlNode,
        directory: &str,
        variables: &FileVariables,
    ) -> YamlNode {
        let entry = document
            .as_mapping_mut()
            .and_then(|mapping| mapping.remove("include"));
        let Some(entry) = entry else {
            return document;
        };
        let path = Path::Key(&Path::Root, "include");
        let view = View {
            node: &entry.value,
            path: &path,
            findings: self.loader.findings,
        };
        let mut sections = Sections::new();
        let entries = view.at_most(MAX_INCLUDES).and_then(list(included));
        for included in entries.unwrap_or_default() {
            if let Some(other) = self.load(&included, directory, variables) {
                self.add(&mut sections, other);
            }
        }
        let sections = sections.into_iter().map(|(name, entries)| {
            let section = Value::Mapping(entries.into_values().collect());
            YamlEntry::new(name, YamlNode::new(section, entry.value.at))
        });
        let included = YamlNode::new(Value::Mapping(sections.collect()), document.at);
        merge::document(included, document)
    }

    /// Loads an entry's files and their own includes, with paths rebased onto the including file.
    fn load(
        &mut self,
        included: &Included,
        from: &str,
        variables: &FileVariables,
    ) -> Option<YamlNode> {
        if self.loader.findings.is_stopped() {
            return None;
        }
        let variables = self.variables(included, from, variables);
        let mut merged: Option<YamlNode> = None;
        for path in &included.paths {
            let seen = paths::join(from, path);
            let located = self.loader.locate(&seen);
            self.count += 1;
            let is_cycle = self.open.contains(&located);
            if is_cycle || self.open.len() >= MAX_DEPTH || self.count > MAX_INCLUDES {
                let message = match is_cycle {
                    _ if self.count > MAX_INCLUDES + 1 => continue,
                    _ if self.count > MAX_INCLUDES => {
                        format!("include: more than {MAX_INCLUDES} files")
                    }
                    true => format!("include: {located} includes itself (cycle)"),
                    false => format!("include: nested more than {MAX_DEPTH} files deep"),
                };
                self.loader
                    .findings
                    .invalid(included.at, &included.path, message);
                continue;
            }
            let by = (included.at, &*included.path);
            let Some(loaded) = self.loader.load(&seen, by) else {
                continue;
            };
            let findings = self.loader.findings;
            findings.charge_budget(loaded.document.size(), included.at)?;
            let mut document = loaded.document.clone();
            if self.classified.insert(located.clone()) {
                self.keys.extend(classify::keys(&document));
            }
            self.loader
                .fill(&mut document, &loaded.text, &variables, &Path::Root);
            self.open.push(located);
            let directory = paths::parent(&seen).to_owned();
            let document = self.document(document, &directory, &variables);
            let mut document = extends::resolve(document, &seen, self.loader, &variables);
            self.open.pop();
            let project = included.project_directory.as_deref();
            // Paths in all files of an entry are relative to the first file.
            let project = project.unwrap_or(paths::parent(&included.paths[0]));
            rebase(&mut document, BaseDirectory::new(project, findings));
            merged = Some(match merged {
                Some(base) => merge::document(base, document),
                None => document,
            });
        }
        merged
    }

    /// Returns the variables for an entry. Those of the including file override its own env files.
    fn variables(&self, included: &Included, from: &str, outer: &FileVariables) -> FileVariables {
        // Those files have production's values, and a preview has only `previews.environment`.
        if self.loader.findings.accepts_previews.get() {
            return outer.clone();
        }

        let mut own = dotenv::Variables::new();
        let by_default = included.default_env_file(from);
        for path in included.env_files.iter().chain(&by_default) {
            let path = self.loader.locate(&paths::join(from, path));
            let file = EnvText {
                is_required: by_default.is_none(),
                ..EnvText::required(path, included.at, &included.path)
            };
            let known = |name: &str| {
                outer
                    .get(name)
                    .or_else(|| own.get(name).map(String::as_str))
            };
            match file.load(
                self.loader.files,
                self.loader.findings,
                OuterVariables::fallback(&known),
            ) {
                Some(values) => {
                    self.reject_inherited(&file, &values, outer);
                    own.extend(values);
                }
                None => return FileVariables::unknown(),
            }
        }
        outer.or(own)
    }

    /// Rejects an env file from which an environment would get a value of production.
    fn reject_inherited(&self, file: &EnvText, values: &dotenv::Variables, outer: &FileVariables) {
        let inherited = values.keys().find(|name| outer.get(name).is_none());

        if let Some((owner, name)) = self.owner.zip(inherited).filter(|_| outer.are_known()) {
            let message = format!(
                "{} has the variables of {}; set {name:.100} in the `environment` of this one, or \
                 list that file there if both may read it",
                file.path, owner.name
            );
            self.loader.findings.invalid(file.at, &file.key, message);
        }
    }

    /// Adds an included file. If files conflict, the earlier one wins, as in docker compose.
    fn add(&self, sections: &mut Sections, other: YamlNode) -> Option<()> {
        let Value::Mapping(other) = other.value else {
            return None;
        };
        for section in other.entries {
            let is_known = SECTIONS.contains(&&*section.key);
            let (true, Value::Mapping(added)) = (is_known, section.value.value) else {
                continue;
            };
            let known = sections.entry(section.key.clone()).or_default();
            for entry in added.entries {
                let Some(earlier) = known.get_mut(&entry.key) else {
                    known.insert(entry.key.clone(), entry);
                    continue;
                };
                self.loader
                    .findings
                    .charge_budget(earlier.value.size(), entry.key_at)?;
                // Identical entries come from two files that include the same third one.
                if to_value(&earlier.value) != to_value(&entry.value) {
                    let over = std::mem::replace(&mut earlier.value, YamlNode::null(entry.key_at));
                    earlier.value = merge::entry(&section.key, entry.value, over);
                }
            }
        }
        Some(())
    }
}

impl Included {
    /// Returns the `.env` of the included project, if the entry has no `env_file` and is in another
    /// folder.
    fn default_env_file(&self, from: &str) -> Option<String> {
        let first = self.paths.first().map(|path| paths::parent(path));
        let path = paths::join(self.project_directory.as_deref().or(first)?, ".env");
        (self.env_files.is_empty() && paths::join(from, &path) != ".env").then_some(path)
    }
}

/// Decodes a path, or `{path, project_directory, env_file}`.
fn included(view: View<'_>) -> Option<Included> {
    let mut included = Included {
        paths: Vec::new(),
        project_directory: None,
        env_files: Vec::new(),
        at: view.at(),
        path: view.path.to_string(),
    };
    if view.node.as_mapping().is_none() {
        included.paths.push(non_empty(view)?);
        return Some(included);
    }
    let mut fields = view.fields()?;
    included.paths = fields
        .require("path", |it| strings(it.at_most(MAX_MERGED_FILES)?))
        .unwrap_or_default();
    included.project_directory = fields.take("project_directory", non_empty);
    included.env_files = fields.take_or_default("env_file", strings);
    fields.close();
    Some(included)
}
