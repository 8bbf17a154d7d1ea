//! The variables used for interpolation, and those that configure docker compose itself.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::env_text::EnvText;
use super::recording::RecordingFiles;
use crate::manifest::findings::Findings;
use crate::manifest::interpolate::interpolate;
use crate::manifest::project_files::ProjectFiles;
use crate::manifest::yaml::YamlNode;
use crate::manifest::{decode_text, dotenv, jaco, paths};

const PROFILES: &str = "COMPOSE_PROFILES";
const FILES: &str = "COMPOSE_FILE";
const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";
const LOAD_ENV_HINT: &str =
    "it is set in .env, which jaco.yaml does not load: add `environment: .env` to jaco.yaml";

/// The variables available to one file, or a marker that they could not be read.
#[derive(Clone, Default)]
pub(super) struct FileVariables {
    /// Earlier layers take precedence. Included files share the layers of the including file.
    layers: Vec<Rc<dotenv::Variables>>,
    /// The variables of a `.env` that `jaco.yaml` does not load. Used only for hints.
    unused: Rc<dotenv::Variables>,
    are_unknown: bool,
}

impl FileVariables {
    /// Reads the `environment:` file of the `jaco.yaml` at `name`.
    pub(super) fn load(
        name: &str,
        jaco: Option<&YamlNode>,
        files: &RecordingFiles<'_>,
        findings: &Findings,
    ) -> Self {
        let Some(jaco) = jaco else {
            return Self::unknown();
        };
        let locate = |path| paths::join(paths::parent(name), path);
        let Some((path, at)) = jaco::environment(jaco) else {
            let unused = read_quietly(files.unrecorded(), &locate(".env")).unwrap_or_default();
            for name in [PROFILES, FILES] {
                if unused.contains_key(name) {
                    let message = format!("{name} has no effect; {LOAD_ENV_HINT}");
                    findings.notice(jaco.at, "environment", message);
                }
            }
            return Self {
                unused: Rc::new(unused),
                ..Self::default()
            };
        };
        let file = EnvText::required(locate(path), at, "environment");
        match file.load(files, findings, &|_| None) {
            Some(values) => Self::default().or(values),
            None => Self::unknown(),
        }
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
            _ if self.unused.contains_key(name) => format!("; {LOAD_ENV_HINT}"),
            "PWD" => "; use ./ for the project's directory".to_owned(),
            "HOME" => "; use ~/ for your home directory".to_owned(),
            _ => String::new(),
        }
    }

    /// Returns the enabled profiles: those of the command line, or else `COMPOSE_PROFILES`.
    pub(super) fn profiles<'a>(&'a self, requested: &'a [String]) -> BTreeSet<&'a str> {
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

fn read_quietly(files: &dyn ProjectFiles, path: &str) -> Option<dotenv::Variables> {
    let text = decode_text(files.read(path).ok()?).ok()?;
    dotenv::parse(&text, &dotenv::Variables::new()).ok()
}
