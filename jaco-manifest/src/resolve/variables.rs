//! The variables used for interpolation, and those that configure docker compose itself.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::env_text::EnvText;
use super::recording::RecordingFiles;
use super::supplied::SuppliedKey;
use super::unread_variables::{UnreadSource, UnreadVariables};
use super::use_log::UseLog;
use crate::dotenv::OuterVariables;
use crate::findings::Findings;
use crate::interpolate::{self, OverriddenDefaults, interpolate};
use crate::project_files::{FileError, ProjectFiles};
use crate::read::{Located, Path, View};
use crate::redact::is_distinctive;
use crate::variable_sources::{self, MAX_VARIABLES, VariableSource};
use crate::variable_uses::{FallbackValue, StoredValues, ValueTemplate, VariableUses};
use crate::yaml::{At, YamlNode, write_json};
use crate::{dotenv, paths};

pub(super) const DOT_ENV: &str = ".env";
const PROFILES: &str = "COMPOSE_PROFILES";
pub(super) const FILES: &str = "COMPOSE_FILE";
const ENV_FILES: &str = "COMPOSE_ENV_FILES";
pub(super) const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";
const COMMIT: &str = "JACO_COMMIT";
const PREVIEW: &str = "JACO_PREVIEW";
const PREVIEW_URL: &str = "JACO_PREVIEW_URL";

/// The variables available to one file, or a marker that they could not be read.
#[derive(Clone, Default)]
pub(super) struct FileVariables {
    /// Earlier layers take precedence. Included files share the layers of the including file.
    layers: Vec<Rc<dotenv::Variables>>,
    unread: Vec<Rc<UnreadVariables>>,
    /// The path of the `.env` next to `jaco.yaml`.
    pub(super) dot_env: String,
    /// The values that came from the cluster or from commands.
    secret_values: Rc<Vec<String>>,
    /// The values that were interpolated, from any source. All files share this set.
    used_values: Rc<RefCell<BTreeSet<String>>>,
    /// The layer with the variables of the cluster.
    stored: Option<Rc<dotenv::Variables>>,
    /// The same variables, also in a preview. They replace an absent env file.
    pub(super) of_cluster: Option<Rc<dotenv::Variables>>,
    /// The places that depend on that layer. All files share this log.
    pub(super) uses: Rc<RefCell<UseLog>>,
    are_unknown: bool,
}

impl FileVariables {
    /// Returns true if a source sets this variable, and none sets it to `value`.
    pub(super) fn contradict(&self, name: &str, value: &str) -> bool {
        let values = || self.layers.iter().filter_map(|layer| layer.get(name));

        values().next().is_some() && values().all(|own| own != value)
    }

    /// Reads the `environment:` sources of the `jaco.yaml` at `name`.
    pub(super) fn load(
        name: &str,
        jaco: Option<&YamlNode>,
        files: &RecordingFiles<'_>,
        findings: &Findings,
    ) -> Self {
        let Some(jaco) = jaco else {
            return Self::unknown();
        };
        let locate = |path: &str| paths::join(paths::parent(name), path);
        let inputs = files.inputs();

        let commit = inputs.and_then(|inputs| Some((COMMIT.to_owned(), inputs.commit.clone()?)));
        let preview = inputs.and_then(|inputs| Some((PREVIEW.to_owned(), inputs.preview.clone()?)));
        let is_preview = preview.is_some();
        let mut variables = Self::default().or(commit.into_iter().chain(preview).collect());
        if let Some(url) = inputs.and_then(|inputs| inputs.preview_url.clone()) {
            variables = variables.or([(PREVIEW_URL.to_owned(), url)].into());
        }

        let built_in = variables.clone();
        variables.dot_env = locate(DOT_ENV);

        let sources = listed_sources(jaco, findings);
        let reads_shell = sources
            .iter()
            .any(|source| matches!(source.value, VariableSource::Shell));
        if let Some(shell) = inputs.and_then(|inputs| inputs.shell.clone())
            && !reads_shell
        {
            let unread = UnreadVariables::new(UnreadSource::Shell, shell, jaco.at);
            variables.unread.push(Rc::new(unread));
        }

        let of_shell = inputs.and_then(|inputs| inputs.shell.as_ref()?.get(ENV_FILES));
        if let Some(chosen) = of_shell.filter(|_| !is_preview) {
            check_env_files(chosen, &sources, jaco.at, findings);
        }

        // As under docker compose. A preview must not get the values of production.
        if jaco.get("environment").is_none_or(YamlNode::is_null) && !is_preview {
            variables.add_default_files(jaco.at, files, findings);
        }

        for Located {
            value: source,
            at,
            path,
        } in sources
        {
            let key = SuppliedKey {
                inputs,
                findings,
                at,
                path: &path,
            };
            let values = match &source {
                VariableSource::File(file) => {
                    variables.read(&EnvText::required(locate(file), at, &path), files, findings)
                }
                VariableSource::Cluster => key
                    .cluster_variables()
                    .map(|values| built_in.with_preview_in(values)),
                VariableSource::Command(command) => key.printed_variables(command),
                VariableSource::Shell => key.shell_variables(files.is_strict),
            };

            if matches!(source, VariableSource::Cluster | VariableSource::Command(_)) {
                for unread in &variables.unread {
                    unread.ignore(values.iter().flat_map(dotenv::Variables::keys));
                }
                let secrets = values.iter().flat_map(dotenv::Variables::values);
                Rc::make_mut(&mut variables.secret_values).extend(secrets.cloned());
            }
            if matches!(source, VariableSource::Cluster) {
                variables.of_cluster = Some(Rc::new(values.clone().unwrap_or_default()));
            }
            let is_stored = matches!(source, VariableSource::Cluster) && values.is_some();
            variables.override_with(values);
            if is_stored && !is_preview {
                variables.stored = variables.layers.first().cloned();
            }
        }

        if files.prefers_shell {
            let shell = inputs.and_then(|inputs| inputs.shell.clone());
            variables.override_with(Some(shell.into_iter().flatten().collect()));
        }

        // A later source may have set what an earlier file left empty.
        variables
            .uses
            .borrow_mut()
            .of_env_files
            .retain(|name, is_set| *is_set || variables.get(name).is_none_or(str::is_empty));
        variables
    }

    /// Adds the `.env` next to the compose file, and the one next to `jaco.yaml` if it has chosen
    /// that file.
    fn add_default_files(&mut self, jaco: At, files: &RecordingFiles<'_>, findings: &Findings) {
        let [outer, inner] = files.project_folders();
        let read = |variables: &Self, folder: &str| {
            let path = paths::join(folder, DOT_ENV);
            match files.read(&path) {
                // Python's virtual environments often have that name.
                Err(FileError::NotFound | FileError::Directory) => Some(dotenv::Variables::new()),
                _ => variables.read(
                    &EnvText::required(path, jaco, "environment"),
                    files,
                    findings,
                ),
            }
        };

        match read(self, outer) {
            values if outer == inner => self.override_with(values),
            Some(values) if !values.contains_key(FILES) => {
                let own = read(self, inner);
                let values = values.into_iter().collect();
                let unread = UnreadVariables::new(UnreadSource::OuterEnvFile, values, jaco);

                unread.ignore(own.iter().flat_map(dotenv::Variables::keys));
                self.unread.push(Rc::new(unread));
                self.override_with(own);
            }
            values => {
                self.override_with(values);
                match read(self, inner) {
                    Some(values) => *self = self.or(values),
                    None => self.are_unknown = true,
                }
            }
        }
    }

    /// Reads an env file of the project, whose references can use the variables read so far.
    fn read(
        &self,
        file: &EnvText,
        files: &RecordingFiles<'_>,
        findings: &Findings,
    ) -> Option<dotenv::Variables> {
        let outer = OuterVariables {
            overriding: &|_| None,
            fallback: &|name| self.get_or_assume(name),
            on_emptied: &|name| {
                self.uses
                    .borrow_mut()
                    .of_env_files
                    .insert(name.to_owned(), false);
            },
        };

        file.load(files, findings, outer)
    }

    /// Replaces the references to a preview's name and URL, since all previews share stored values.
    fn with_preview_in(&self, mut values: dotenv::Variables) -> dotenv::Variables {
        for name in [PREVIEW, PREVIEW_URL] {
            let Some(own) = self.get(name) else {
                continue;
            };
            for value in values.values_mut() {
                *value = value.replace(&format!("${{{name}}}"), own);
            }
        }
        values
    }

    /// Adds variables that take precedence. `None` stands for a source that could not be read.
    pub(super) fn override_with(&mut self, values: Option<dotenv::Variables>) {
        match values {
            Some(values) => self.layers.insert(0, Rc::new(values)),
            None => self.are_unknown = true,
        }
    }

    /// Looks up a variable for an env file. If a source was not read, any variable may be set.
    pub(super) fn get_or_assume(&self, name: &str) -> Option<&str> {
        if self.stored.is_some() {
            self.uses.borrow_mut().need_files.insert(name.to_owned());
        }

        self.get_and_record(name, None)
            .or(self.are_unknown.then_some("unknown"))
    }

    /// Looks up a variable for interpolation, and records its value for redaction.
    pub(super) fn get_and_record(&self, name: &str, at: Option<At>) -> Option<&str> {
        self.compare_with_unread(name, at);

        let value = self.get(name)?;

        let mut used = self.used_values.borrow_mut();
        if !is_built_in(name) && !used.contains(value) && is_distinctive(value) {
            used.insert(value.to_owned());
        }
        Some(value)
    }

    /// Records a variable in use for [`Self::check_unread`].
    pub(super) fn compare_with_unread(&self, name: &str, at: Option<At>) {
        for unread in self.unread.iter().filter(|_| self.are_known()) {
            unread.compare(name, self.get(name), at);
        }
    }

    /// Rejects each variable in use that has another value in a source that is not read.
    pub(super) fn check_unread(&self, findings: &Findings) {
        for unread in &self.unread {
            unread.report(findings);
        }
    }

    /// Records a name without a value, as in `environment`, which reads the variable of that name.
    pub(super) fn record_bare_name(&self, name: &str, at: At) {
        let mut uses = OverriddenDefaults::new();

        interpolate::record_use(&mut uses, name, self.get(name), "");
        self.record_defaults(at, uses);
    }

    /// Records that `node` is the result of a template.
    pub(super) fn record_use(&self, text: &str, is_bare: bool, node: &YamlNode, path: &Path<'_>) {
        let result = node.as_text().filter(|_| !node.is_null());

        let names = RefCell::new(BTreeSet::new());
        drop(interpolate(text, |name| {
            names.borrow_mut().insert(name.to_owned());
            self.get(name)
        }));

        let fallbacks = names.into_inner().into_iter().map(|name| {
            let mut others = self
                .layers
                .iter()
                .filter(|layer| !self.stored.iter().any(|stored| Rc::ptr_eq(layer, stored)));
            let fallback = match others.find_map(|layer| layer.get(&name)) {
                None => FallbackValue::Unset,
                Some(value) if result.is_some_and(|result| result.contains(value)) => {
                    FallbackValue::Known(value.clone())
                }
                Some(_) => FallbackValue::Withheld,
            };
            (name, fallback)
        });

        let template = ValueTemplate {
            path: keys_of(path),
            text: text.to_owned(),
            is_bare,
            fallbacks: fallbacks.collect(),
        };
        if !template.fallbacks.is_empty() {
            self.uses
                .borrow_mut()
                .add(node.at, template, result.map(str::to_owned));
        }
    }

    /// Records the defaults of a value. Stored variables are left out, because only an explicit
    /// command removes one.
    pub(super) fn record_defaults(&self, at: At, mut defaults: OverriddenDefaults) {
        if let Some(stored) = &self.of_cluster {
            defaults.retain(|name, _| !stored.contains_key(name));
        }

        if !defaults.is_empty() {
            self.uses.borrow_mut().add_defaults(at, defaults);
        }
    }

    /// Returns the uses of the cluster's variables in the merged document.
    pub(super) fn uses_in(
        &self,
        document: &YamlNode,
        mounted: &[String],
        values: &StoredValues,
    ) -> Option<VariableUses> {
        let stored = self.stored.as_ref()?;
        let is_overridden = |name: &str| {
            let mut later = self
                .layers
                .iter()
                .take_while(|layer| !Rc::ptr_eq(layer, stored));
            later.any(|layer| layer.contains_key(name))
        };

        let mut log = self.uses.take();
        log.need_files.extend([PROFILES, FILES].map(str::to_owned));
        Some(log.finish(document, mounted, values, is_overridden))
    }

    /// Returns the interpolated values in the merged document, without regard to the cluster.
    pub(super) fn templates_in(&self, document: &YamlNode) -> Vec<ValueTemplate> {
        let log = self.uses.take();
        let uses = log.finish(document, &[], &StoredValues::new(), |_| true);
        uses.templates
    }

    /// Returns the values to redact from a JSON document.
    pub(super) fn secret_values_in(&self, json: &str, at: At) -> BTreeSet<String> {
        let occurs = |value: &&String| {
            let mut quoted = String::new();
            write_json(&YamlNode::text(*value, at), &mut quoted);
            json.contains(&quoted[1..quoted.len() - 1])
        };

        // A value of an inactive service is not sent, unless there are too many to search for.
        let used = self.used_values.borrow();
        let is_sent = |value: &&String| used.len() > MAX_VARIABLES || occurs(value);

        self.secret_values
            .iter()
            .filter(occurs)
            .chain(used.iter().filter(is_sent))
            .cloned()
            .collect()
    }

    /// Creates the marker for unreadable variables. Values that use them are not validated.
    pub(super) fn unknown() -> Self {
        Self {
            are_unknown: true,
            ..Self::default()
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let value = self.layers.iter().find_map(|layer| layer.get(name));
        value.map(String::as_str)
    }

    /// Returns true if the cluster stores a variable, and no source has this value for it.
    pub(super) fn contradicts_stored(&self, name: &str, value: &str) -> bool {
        let mut values = self.layers.iter().filter_map(|layer| layer.get(name));

        self.stored
            .as_ref()
            .is_some_and(|stored| stored.contains_key(name))
            && values.all(|known| known != value)
    }

    pub(super) fn are_known(&self) -> bool {
        !self.are_unknown
    }

    /// Returns these variables with `defaults` as a fallback.
    pub(super) fn or(&self, defaults: dotenv::Variables) -> Self {
        let mut variables = self.clone();
        variables.layers.push(Rc::new(defaults));
        variables
    }

    /// Returns advice to append to a message about an unset variable, or an empty string.
    pub(super) fn hint(&self, name: &str) -> String {
        match name {
            COMMIT => format!("; run jaco in a Git repository, or export {COMMIT}"),
            _ if self.get(PREVIEW).is_some() => {
                "; a preview reads only `previews.environment`".to_owned()
            }
            "PWD" => "; use ./ for the project's directory".to_owned(),
            "HOME" => "; use ~/ for your home directory".to_owned(),
            _ => String::new(),
        }
    }

    /// Returns the enabled profiles: those of the command line, or else `COMPOSE_PROFILES`.
    pub(super) fn profiles<'a>(&'a self, requested: &'a [String]) -> BTreeSet<&'a str> {
        if requested.is_empty() {
            self.compare_with_unread(PROFILES, None);
        }

        match self.get(PROFILES) {
            Some(listed) if requested.is_empty() => listed.split(',').map(str::trim).collect(),
            _ => requested.iter().map(String::as_str).collect(),
        }
    }

    /// Returns the files that `COMPOSE_FILE` lists.
    pub(super) fn compose_files(&self) -> impl Iterator<Item = &str> {
        let listed = self.get(FILES).unwrap_or_default();
        let separator = self
            .get("COMPOSE_PATH_SEPARATOR")
            .filter(|it| !it.is_empty());
        // Windows separates paths with semicolons.
        let separator = separator.unwrap_or(if listed.contains(';') { ";" } else { ":" });
        listed.split(separator).filter(|path| !path.is_empty())
    }

    pub(super) fn project_name(&self) -> Option<&str> {
        self.get(PROJECT_NAME)
    }

    /// Defaults `COMPOSE_PROJECT_NAME` to the first non-empty entry of `names`.
    pub(super) fn with_project_name<'a>(&self, names: impl Iterator<Item = &'a YamlNode>) -> Self {
        let name = names
            .filter_map(|name| interpolate(name.as_text()?, |name| self.get(name)).ok())
            .find(|name| !name.text.is_empty())
            .map(|name| (PROJECT_NAME.to_owned(), name.text.to_lowercase()));
        self.or(name.into_iter().collect())
    }
}

/// Returns true for a variable that JACO sets itself, and that is never a secret.
pub(crate) fn is_built_in(name: &str) -> bool {
    [COMMIT, PREVIEW, PREVIEW_URL, PROJECT_NAME].contains(&name)
}

/// Rejects a `COMPOSE_ENV_FILES` with a file that docker compose would read, and JACO would not.
fn check_env_files(chosen: &str, sources: &[Located<VariableSource>], at: At, findings: &Findings) {
    let is_listed = |path: &str| {
        sources.iter().any(|source| {
            matches!(&source.value, VariableSource::File(file) if paths::is_same_path(file, path))
        })
    };

    if !chosen
        .split(',')
        .all(|path| path.is_empty() || is_listed(path))
    {
        let message = format!(
            "your shell sets {ENV_FILES}; to read those files as docker compose does, write \
             `environment: [{chosen:.200}]` in jaco.yaml, or else unset it"
        );
        findings.invalid(at, "environment", message);
    }
}

/// Returns the valid entries of `environment:`.
pub(super) fn listed_sources(jaco: &YamlNode, findings: &Findings) -> Vec<Located<VariableSource>> {
    let path = &Path::Key(&Path::Root, "environment");

    jaco.get("environment")
        .filter(|node| !node.is_empty())
        .and_then(|node| {
            variable_sources::sources(View {
                node,
                path,
                findings,
            })
        })
        .unwrap_or_default()
}

fn keys_of(path: &Path<'_>) -> Vec<String> {
    let (parent, key) = match path {
        Path::Root => return Vec::new(),
        Path::Key(parent, key) => (parent, (*key).to_owned()),
        Path::Index(parent, index) => (parent, index.to_string()),
    };

    let mut keys = keys_of(parent);
    keys.push(key);
    keys
}
