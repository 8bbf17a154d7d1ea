//! Resolves the manifests of a commit. Without a checkout, no path leads to a node's files.

use std::collections::BTreeMap;

use crate::cluster::sources::GitSource;
use crate::error::{Error, Span, Violation};
use crate::hash::sha256_hex;
use crate::manifest::bounds::MAX_CONTENTS;
use crate::manifest::inputs::ProjectInputs;
use crate::manifest::project_files::{COMPOSE_NAMES, FileError, ListedFile, ProjectFiles};
use crate::manifest::redact::fingerprinted_variables;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::{
    self, Builds, Bundle, Notice, ResolveRequest, Resolved, Source, decode_text, paths,
};

const LINK_MODE: u32 = 0o120_000;
const SUBMODULE_MODE: u32 = 0o160_000;
const LFS_POINTER: &[u8] = b"version https://git-lfs";

const MAX_NOTICES: usize = 20;
const MAX_NOTICE_LENGTH: usize = 300;
/// A value that is valid in most places: as a number, a port, a tag or a name.
const STAND_IN_VALUE: &str = "1";

/// The files of one commit. The methods block.
pub trait CommitFiles: Send + Sync {
    /// Returns the ID of the commit.
    fn id(&self) -> &str;

    /// Returns all files, links and submodules, by their path from the repository's root.
    fn entries(&self) -> &BTreeMap<String, TreeEntry>;

    /// Returns the contents of one of the entries.
    fn read(&self, path: &str) -> Result<Vec<u8>, FileError>;
}

/// A file, link or submodule of a commit.
#[derive(Clone, Copy, Debug)]
pub struct TreeEntry {
    mode: u32,
    size: u64,
}

impl TreeEntry {
    /// Creates an entry with git's mode, such as `0o100644`, and its size in bytes.
    pub fn new(mode: u32, size: u64) -> Self {
        Self { mode, size }
    }

    fn require_file(self, path: &str) -> Result<(), FileError> {
        match self.mode {
            LINK_MODE => Err(unsupported(path, "a symbolic link")),
            SUBMODULE_MODE => Err(unsupported(path, "a submodule")),
            _ => Ok(()),
        }
    }
}

fn unsupported(path: &str, kind: &str) -> FileError {
    FileError::Other(format!("{path} is {kind}, which a source cannot read"))
}

/// The manifests of a commit, ready to apply.
pub(crate) struct ResolvedCommit {
    pub(crate) bundle: Bundle,
    pub(crate) spec: DeploymentSpec,
    /// The hash of the files and variables. A new version must not change it, since that would undo
    /// a rollback.
    pub(crate) fingerprint: String,
    /// The notices with their places. None quotes the value of a variable.
    pub(crate) notices: Vec<String>,
}

/// Resolves the manifests of a commit. `variables` are those of `jaco env`.
pub(crate) fn resolve(
    source: &GitSource,
    commit: &dyn CommitFiles,
    variables: &BTreeMap<String, String>,
) -> Result<ResolvedCommit, Error> {
    let has_secrets = !variables.is_empty();
    let mut project = CommitProject {
        commit,
        inputs: ProjectInputs {
            commit: Some(commit.id().to_owned()),
            cluster: Some(variables.clone()),
            ..ProjectInputs::default()
        },
    };

    let mut resolved = project.resolve(source)?;
    if let Some((bundle, spec)) = resolved.bundle.zip(resolved.spec) {
        let notices = project.public_notices(source, &resolved.notices)?;
        return Ok(ResolvedCommit {
            fingerprint: fingerprint(&bundle, variables),
            bundle,
            spec,
            notices,
        });
    }

    // Every reader sees the error, and a violation may quote the value of a variable.
    let masked: Vec<String> = resolved.report.violations.iter().map(masked).collect();
    if has_secrets {
        project.inputs.cluster = None;
        project.inputs.is_offline = true;
        resolved.report = project.resolve(source)?.report;
    }
    let mut mistakes: Vec<String> = resolved.report.violations.iter().map(located).collect();
    if mistakes.is_empty() {
        mistakes = masked;
    }
    Err(Error::invalid("source", mistakes.join("; ")))
}

fn fingerprint(bundle: &Bundle, cluster: &BTreeMap<String, String>) -> String {
    let variables = fingerprinted_variables(bundle, cluster);
    let files = (&bundle.jaco, &bundle.compose, &bundle.files, variables);

    sha256_hex(serde_json::json!(files).to_string().as_bytes())
}

/// Returns the place of a violation, without anything that a variable could have supplied.
fn masked(violation: &Violation) -> String {
    located(&Violation {
        message: match violation.details.get("variable") {
            Some(name) => format!("required variable {name} is missing; see `jaco env set`"),
            None => "this is invalid with the variables of the cluster".to_owned(),
        },
        ..violation.clone()
    })
}

fn located(violation: &Violation) -> String {
    format!(
        "{}: {}",
        place(&violation.file, violation.span),
        violation.message
    )
}

fn place(file: &str, span: Option<Span>) -> String {
    match span {
        Some(span) => format!("{file}:{}:{}", span.line, span.column),
        None => file.to_owned(),
    }
}

struct CommitProject<'a> {
    commit: &'a dyn CommitFiles,
    inputs: ProjectInputs,
}

impl CommitProject<'_> {
    fn resolve(&mut self, source: &GitSource) -> Result<Resolved, Error> {
        let jaco = self.manifest(&paths::join(&source.path, "jaco.yaml"))?;
        if let Some(environment) = &source.environment {
            let usual = paths::join(&source.path, &format!("jaco.{environment}.yaml"));
            let path = self.variant(&jaco.name, environment).unwrap_or(usual);
            self.inputs.overlay = Some(self.manifest(&path)?);
        }

        let required = manifest::resolve::required_inputs(&jaco, self);
        if required.is_ok_and(|required| !required.commands.is_empty()) {
            let message = "the cluster runs no `command` of `environment`; list `cluster` there, \
                           and store the values with `jaco env set`";
            return Err(Error::invalid("source", message));
        }

        let compose: Vec<Source> = self
            .compose_paths(source, &jaco)?
            .iter()
            .map(|path| self.manifest(path))
            .collect::<Result<_, _>>()?;
        let request = ResolveRequest {
            jaco: &jaco,
            compose: &compose[0],
            overrides: &compose[1..],
            compose_has_base_dir: true,
            profiles: &[],
            strict: false,
            builds: Builds::Done(&BTreeMap::new()),
        };
        Ok(manifest::resolve(&request, self))
    }

    /// Returns the notices as every reader may see them. One that is the same with other values of
    /// the variables cannot quote a value. Of the others, only the place is kept.
    fn public_notices(
        &mut self,
        source: &GitSource,
        notices: &[Notice],
    ) -> Result<Vec<String>, Error> {
        if notices.is_empty() {
            return Ok(Vec::new());
        }

        for value in self
            .inputs
            .cluster
            .iter_mut()
            .flat_map(BTreeMap::values_mut)
        {
            STAND_IN_VALUE.clone_into(value);
        }
        let independent = self.resolve(source)?.notices;

        let shown = notices.iter().take(MAX_NOTICES).map(|notice| {
            let message = if independent.contains(notice) {
                &notice.message
            } else {
                "a notice depends on the variables of the cluster; `jaco plan` shows it"
            };
            format!(
                "{}: {message:.MAX_NOTICE_LENGTH$}",
                place(&notice.file, notice.span)
            )
        });
        Ok(shown.collect())
    }

    /// Finds the compose files as `jaco apply` does. Returns at least one path.
    fn compose_paths(&self, source: &GitSource, jaco: &Source) -> Result<Vec<String>, Error> {
        let mut found = manifest::compose_files(jaco, self)?;
        if found.is_empty() {
            let usual = COMPOSE_NAMES.map(|name| paths::join(&source.path, name));
            let first = usual
                .iter()
                .find(|path| self.exists(path))
                .unwrap_or(&usual[0]);
            found.push(first.clone());
            found.extend(self.variant(first, "override"));
        }

        if let Some(environment) = &source.environment {
            let usual = COMPOSE_NAMES.map(|name| paths::join(paths::parent(&found[0]), name));
            let mut bases = found[..1].iter().chain(&usual);
            let overlay = bases.find_map(|base| self.variant(base, environment));
            found.extend(overlay.filter(|overlay| !found.contains(overlay)));
        }
        Ok(found)
    }

    /// Finds a file such as `compose.staging.yml` for `compose.yaml`.
    fn variant(&self, path: &str, infix: &str) -> Option<String> {
        let (stem, _) = path.rsplit_once('.')?;
        let names = ["yaml", "yml"].map(|extension| format!("{stem}.{infix}.{extension}"));

        names.into_iter().find(|name| self.exists(name))
    }

    fn exists(&self, path: &str) -> bool {
        self.commit.entries().contains_key(path)
    }

    fn manifest(&self, path: &str) -> Result<Source, Error> {
        let failed = |reason: String| Error::invalid("source", format!("{path}: {reason}"));
        let bytes = self.read(path).map_err(|error| failed(error.to_string()))?;

        Ok(Source {
            name: path.to_owned(),
            text: decode_text(bytes).map_err(|error| failed(error.to_string()))?,
        })
    }
}

impl ProjectFiles for CommitProject<'_> {
    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
        let first = self.list(path)?.swap_remove(0);
        if !first.path.is_empty() {
            return Err(FileError::Other("not a regular file".to_owned()));
        }
        if first.size > MAX_CONTENTS as u64 {
            return Err(FileError::Other(format!(
                "larger than {MAX_CONTENTS} bytes"
            )));
        }

        let bytes = self.commit.read(&paths::join("", path))?;
        if bytes.starts_with(LFS_POINTER) {
            return Err(unsupported(path, "stored with Git LFS"));
        }
        Ok(bytes)
    }

    fn list(&self, path: &str) -> Result<Vec<ListedFile>, FileError> {
        let entries = self.commit.entries();
        let path = paths::join("", path);
        for (end, _) in path.match_indices('/') {
            if let Some(ancestor) = entries.get(&path[..end]) {
                ancestor.require_file(&path[..end])?;
            }
        }

        let prefix = match path.as_str() {
            "." | "" => String::new(),
            directory => format!("{directory}/"),
        };
        let below = entries.range(prefix.clone()..);
        let below = below.take_while(|(name, _)| name.starts_with(&prefix));

        let mut files = Vec::new();
        for (name, entry) in entries.get_key_value(&path).into_iter().chain(below) {
            entry.require_file(name)?;
            files.push(ListedFile {
                path: name.strip_prefix(&prefix).unwrap_or_default().to_owned(),
                mode: entry.mode & 0o777,
                size: entry.size,
            });
        }

        if files.is_empty() {
            return Err(FileError::NotFound);
        }
        Ok(files)
    }

    fn variable(&self, _name: &str) -> Option<String> {
        None
    }

    fn inputs(&self) -> Option<&ProjectInputs> {
        Some(&self.inputs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct OneCommit(BTreeMap<String, TreeEntry>, String);

    impl CommitFiles for OneCommit {
        fn id(&self) -> &'static str {
            "c0ffee"
        }

        fn entries(&self) -> &BTreeMap<String, TreeEntry> {
            &self.0
        }

        fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
            Ok(match path {
                "jaco.yaml" => "deployment: shop\nenvironment: [.env, cluster]".into(),
                ".env" => "FILE=from-file".into(),
                _ => self.1.clone().into(),
            })
        }
    }

    #[test]
    fn recorded_value_of_a_file_keeps_the_fingerprint() {
        let [literal, interpolated] = ["from-file", "$FILE"].map(|word| {
            let entries = ["jaco.yaml", ".env", "compose.yaml"]
                .map(|path| (path.to_owned(), TreeEntry::new(0o100_644, 1)));
            let compose = format!("services: {{web: {{image: web, command: '{word} $KEY'}}}}");
            let cluster = [("KEY".to_owned(), "from-cluster".to_owned())];

            resolve(
                &GitSource::default(),
                &OneCommit(entries.into(), compose),
                &cluster.into(),
            )
            .unwrap()
        });

        // Version 0.2 hashed the entire bundle, which had no record of its variables.
        let mut released = literal.bundle;
        released.set_variable_uses(None);

        let Bundle {
            jaco,
            compose,
            files,
            variables,
            ..
        } = released;
        let stored = serde_json::json!([jaco, compose, files, variables]).to_string();
        assert_eq!(interpolated.bundle.secret_values().len(), 2);
        assert_eq!(interpolated.fingerprint, sha256_hex(stored.as_bytes()));
    }
}
