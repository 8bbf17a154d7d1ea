//! Resolves the manifests of a commit. Without a checkout, no path leads to a node's files.

use std::collections::{BTreeMap, BTreeSet};

use super::files::{CommitFiles, reject_lfs_pointer};
use crate::cluster::sources::GitSource;
use crate::error::{Error, Span, Violation};
use crate::hash::sha256_hex;
use crate::images::Reference;
use crate::manifest::bind_facts::is_placeholder;
use crate::manifest::inputs::ProjectInputs;
use crate::manifest::project_files::{
    COMPOSE_NAMES, FileError, ListedFile, OVERRIDE_NAMES, ProjectFiles,
};
use crate::manifest::redact::fingerprinted_variables;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::{
    self, BindKind, Builds, Bundle, ResolveRequest, Resolved, ServiceBuild, Source, decode_text,
    paths,
};
use crate::notice::{FileNotice, Notice};

const MAX_NOTICES: usize = 20;
const MAX_NOTICE_LENGTH: usize = 300;
/// A value that is valid in most places: as a number, a port, a tag or a name.
const STAND_IN_VALUE: &str = "1";

/// The manifests of a commit, ready to apply.
pub(crate) struct ResolvedCommit {
    pub(crate) bundle: Bundle,
    pub(crate) spec: DeploymentSpec,
    /// The hash of the files and variables. A new version must not change it, since that would undo
    /// a rollback.
    pub(crate) fingerprint: String,
    /// The notices with their places. None quotes the value of a variable.
    pub(crate) notices: Vec<Notice>,
    /// The images that the source's builder must provide. Only [`Builds::Assumed`] has any.
    pub(crate) builds: Vec<ServiceBuild>,
    /// The binds of the kind `data` that have committed files, which no volume gets.
    pub(crate) committed_data: Vec<String>,
}

/// Resolves the manifests of a commit. `variables` are those of `jaco env`.
pub(crate) fn resolve(
    source: &GitSource,
    commit: &dyn CommitFiles,
    variables: &BTreeMap<String, String>,
    builds: Builds<'_>,
) -> Result<ResolvedCommit, Error> {
    let has_secrets = !variables.is_empty();
    let mut project = CommitProject {
        commit,
        builds,
        directory: String::new(),
        inputs: ProjectInputs {
            commit: Some(commit.id().to_owned()),
            cluster: Some(variables.clone()),
            ..ProjectInputs::default()
        },
    };

    let (mut resolved, builds) = project.resolve(source)?;
    if let Some((bundle, spec)) = resolved.bundle.zip(resolved.spec) {
        if source.builder.is_none() {
            require_versioned_images(&bundle, &spec)?;
        }

        let committed_data = project.committed_data(&bundle);
        let mut notices = project.public_notices(source, &resolved.notices)?;
        notices.extend(committed_data.iter().take(MAX_NOTICES).map(|path| {
            Notice::CommitsNotCopied {
                path: path.to_string(),
            }
        }));

        return Ok(ResolvedCommit {
            fingerprint: fingerprint(&bundle, variables),
            bundle,
            spec,
            notices,
            builds,
            committed_data,
        });
    }

    // Every reader sees the error, and a violation may quote the value of a variable.
    let masked: Vec<String> = resolved.report.violations.iter().map(masked).collect();
    if has_secrets {
        project.inputs.cluster = None;
        project.inputs.is_offline = true;
        resolved.report = project.resolve(source)?.0.report;
    }
    let mut mistakes: Vec<String> = resolved.report.violations.iter().map(located).collect();
    if mistakes.is_empty() {
        mistakes = masked;
    }
    Err(Error::invalid("source", mistakes.join("; ")))
}

/// Rejects a service with `build:` whose image has nothing to do with the commit. With `update`,
/// the files have chosen to follow its tag.
fn require_versioned_images(bundle: &Bundle, spec: &DeploymentSpec) -> Result<(), Error> {
    let stale = bundle.services_with_build().into_iter().find(|name| {
        spec.services.get(name).is_some_and(|service| {
            let image = &service.container.image;
            let reference = Reference::parse(image);

            reference.digest.is_none()
                && reference.tag.as_deref() == Some("latest")
                && spec
                    .services_with_image(image)
                    .all(|(_, user)| user.image_update.is_none())
        })
    });

    stale.map_or(Ok(()), |name| {
        let message = format!(
            "{name} has `build`, and this source builds nothing; repeat `jaco source add` with \
             `--build-on <node>`, or let CI push an `image` with the tag ${{JACO_COMMIT}}"
        );
        Err(Error::invalid("source", message))
    })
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
    builds: Builds<'a>,
    /// The directory of the first compose file, once that has been found.
    directory: String,
    inputs: ProjectInputs,
}

impl CommitProject<'_> {
    fn resolve(&mut self, source: &GitSource) -> Result<(Resolved, Vec<ServiceBuild>), Error> {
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
        paths::parent(&compose[0].name).clone_into(&mut self.directory);

        let request = ResolveRequest {
            jaco: &jaco,
            compose: &compose[0],
            overrides: &compose[1..],
            compose_has_base_dir: true,
            profiles: &[],
            strict: false,
            builds: self.builds,
        };

        let mut resolved = manifest::resolve(&request, self);
        let has_builds = source.builder.is_some() && matches!(self.builds, Builds::Assumed);
        if has_builds && resolved.report.is_empty() {
            match manifest::service_builds(&request, self) {
                Ok(builds) => return Ok((resolved, builds)),
                Err(report) => {
                    resolved = Resolved {
                        report,
                        bundle: None,
                        ..resolved
                    }
                }
            }
        }
        Ok((resolved, Vec::new()))
    }

    /// Returns the binds of the kind `data` that have files. A file belongs to its innermost bind.
    fn committed_data(&self, bundle: &Bundle) -> Vec<String> {
        let located: BTreeMap<String, &String> = bundle
            .binds
            .keys()
            .map(|bind| (paths::join(&self.directory, bind), bind))
            .collect();

        let mut found = BTreeSet::new();
        for path in self.commit.entries().keys() {
            // Each pair is a possible bind, and the path of the file below it.
            let folders = path
                .rmatch_indices('/')
                .map(|(slash, _)| (&path[..slash], &path[slash + 1..]));
            let innermost = std::iter::once((path.as_str(), ""))
                .chain(folders)
                .chain([(".", path.as_str())])
                .find_map(|(bind, rest)| Some((*located.get(bind)?, rest)));

            // A deeper placeholder stands for a folder that the service expects.
            if let Some((bind, rest)) = innermost
                && bundle.binds[bind].kind == BindKind::Data
                && !is_placeholder(rest)
            {
                found.insert(bind);
            }
        }
        found.into_iter().cloned().collect()
    }

    /// Returns the notices as every reader may see them. One that is the same with other values of
    /// the variables cannot quote a value. Of the others, only the place is kept.
    fn public_notices(
        &mut self,
        source: &GitSource,
        notices: &[FileNotice],
    ) -> Result<Vec<Notice>, Error> {
        if notices.is_empty() {
            return Ok(Vec::new());
        }

        // Variables such as `COMPOSE_FILE` select the files, which must stay the same.
        for (name, value) in self.inputs.cluster.iter_mut().flatten() {
            if !["COMPOSE_FILE", "COMPOSE_PATH_SEPARATOR", "COMPOSE_PROFILES"]
                .contains(&name.as_str())
            {
                STAND_IN_VALUE.clone_into(value);
            }
        }
        let independent = self.resolve(source)?.0.notices;

        let shown = notices.iter().take(MAX_NOTICES).map(|notice| {
            let shown = if independent.contains(notice) {
                Notice::Rendered(format!("{:.MAX_NOTICE_LENGTH$}", notice.message))
            } else {
                Notice::DependsOnVariables
            };
            shown.about(place(&notice.file, notice.span))
        });
        Ok(shown.collect())
    }

    /// Finds the compose files as `jaco deploy` does. Returns at least one path.
    fn compose_paths(&self, source: &GitSource, jaco: &Source) -> Result<Vec<String>, Error> {
        let mut found = manifest::compose_files(jaco, self)?;
        if found.is_empty() {
            let usual = COMPOSE_NAMES.map(|name| paths::join(&source.path, name));
            let first = usual
                .iter()
                .find(|path| self.exists(path))
                .unwrap_or(&usual[0]);
            found.push(first.clone());

            let overrides = OVERRIDE_NAMES.map(|name| paths::join(&source.path, name));
            found.extend(overrides.into_iter().find(|path| self.exists(path)));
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
            text: decode_text(&bytes).map_err(|error| failed(error.to_string()))?,
        })
    }
}

impl ProjectFiles for CommitProject<'_> {
    fn read_up_to(&self, path: &str, max_bytes: usize) -> Result<Vec<u8>, FileError> {
        let first = self.list(path)?.swap_remove(0);
        if !first.path.is_empty() {
            return Err(FileError::Other("not a regular file".to_owned()));
        }
        if first.size > max_bytes as u64 {
            return Err(FileError::Other(format!("larger than {max_bytes} bytes")));
        }

        let bytes = self.commit.read(&paths::join("", path))?;
        reject_lfs_pointer(path, &bytes)?;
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
    use super::super::files::TreeEntry;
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
    fn stored_variable_selects_the_compose_file() {
        let entries = ["jaco.yaml", ".env", "prod.yaml"]
            .map(|path| (path.to_owned(), TreeEntry::new(0o100_644, 1)));
        let commit = OneCommit(
            entries.into(),
            "services: {web: {image: web, user: $UNSET}}".to_owned(),
        );
        let cluster = [("COMPOSE_FILE".to_owned(), "prod.yaml".to_owned())].into();

        let resolved = resolve(&GitSource::default(), &commit, &cluster, Builds::Assumed).unwrap();
        assert!(resolved.notices[0].to_string().starts_with("prod.yaml:"));
    }

    #[test]
    fn committed_files_of_a_data_folder_are_found() {
        let compose = "services: {web: {image: web, volumes: ['./jaco-volumes/a:/a']}}";

        for (file, expected) in [
            ("jaco-volumes/a/index.html", 1),
            ("jaco-volumes/a/cache/.gitkeep", 1),
            ("jaco-volumes/a/.gitkeep", 0),
            ("jaco-volumes/ab/index.html", 0),
        ] {
            let entries = ["jaco.yaml", ".env", "compose.yaml", file]
                .map(|path| (path.to_owned(), TreeEntry::new(0o100_644, 1)));
            let commit = OneCommit(entries.into(), compose.to_owned());

            let resolved = resolve(
                &GitSource::default(),
                &commit,
                &BTreeMap::new(),
                Builds::Assumed,
            );
            assert_eq!(resolved.unwrap().committed_data.len(), expected, "{file}");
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
                Builds::Assumed,
            )
            .unwrap()
        });

        // Version 0.2 hashed the entire bundle, which had no record of its variables.
        let mut released = literal.bundle;
        released.facts.variable_uses = None;

        let Bundle {
            jaco,
            compose,
            files,
            variables,
            ..
        } = released;
        let stored = serde_json::json!([jaco, compose, files, variables]).to_string();
        assert_eq!(interpolated.bundle.facts.secret_values.len(), 2);
        assert_eq!(interpolated.fingerprint, sha256_hex(stored.as_bytes()));
    }
}
