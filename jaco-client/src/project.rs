//! Finds and reads a project's manifests and the files that they refer to.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Read;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

use jaco_core::error::{Error, ErrorCode, Report};
use jaco_core::id::{DeploymentName, PREVIEW_ENVIRONMENT, REHEARSAL_PREFIX, is_dns_label};
use jaco_core::manifest::bounds::MAX_MANIFEST;
use jaco_core::manifest::inputs::{ProjectInputs, RequiredInputs, ValueCommand};
use jaco_core::manifest::project_files::{COMPOSE_NAMES, OVERRIDE_NAMES};
use jaco_core::manifest::resolve::{commands_of_secrets, named_deployment, required_inputs};
use jaco_core::manifest::{
    Build, Builds, Bundle, ResolveRequest, Resolved, ServiceBuild, Source, Starter, builds,
    compose_files, decode_text, deployment_name, resolve, service_builds, starter,
};

use crate::files::file_error;
#[doc(hidden)]
pub use crate::local_files::expand_home;
use crate::local_files::{LocalFiles, read_file};

const MAX_ENVIRONMENT_NAME: usize = 40;

/// The source text of a project's `jaco.yaml` and compose files.
pub struct Manifests {
    jaco: Source,
    compose: Source,
    overrides: Vec<Source>,
    from_stdin: bool,
    /// The compose files that were found. It is empty if the caller has named them.
    discovered: Vec<PathBuf>,
    environment: Option<String>,
    inputs: ProjectInputs,
}

/// Default file name of the deployment manifest.
#[doc(hidden)]
pub const JACO: &str = "jaco.yaml";

/// Reads `jaco.yaml` and its compose files. If `compose` is empty, finds them like `jaco deploy`.
pub fn read(jaco: &Path, compose: &[PathBuf]) -> Result<Manifests, Error> {
    read_environment(jaco, compose, None, false)
}

/// Reads the manifests like [`read`]. For the environment `staging`, also reads `jaco.staging.yaml`
/// and, if it exists, `compose.staging.yaml`. If `is_strict` is set, the manifests cannot lead to
/// a file outside the project.
pub fn read_environment(
    jaco: &Path,
    compose: &[PathBuf],
    environment: Option<&str>,
    is_strict: bool,
) -> Result<Manifests, Error> {
    if !jaco.exists() {
        let message = format!(
            "{} does not exist; run `jaco init` to create it from a compose file",
            jaco.display()
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message));
    }
    check_folder(jaco)?;
    with_compose(source(jaco)?, jaco, compose, environment, is_strict)
}

/// Reads the manifests of the preview `name`, and returns them with its deployment's name. They may
/// come from a pull request, so they cannot lead to a file outside the project.
pub fn read_preview(
    jaco: &Path,
    compose: &[PathBuf],
    name: &str,
) -> Result<(DeploymentName, Manifests), Error> {
    let environment = Some(PREVIEW_ENVIRONMENT);
    let overlay = overlay_of(jaco, PREVIEW_ENVIRONMENT);
    require_inside(&[jaco.to_owned()], overlay.iter())?;

    let source = source(jaco)?;
    let parent = named_deployment(&source, &LocalFiles::in_directory_of(&source.name))?;
    let deployment = DeploymentName::new(parent).preview(name);
    deployment.check_preview()?;
    if deployment.is_rehearsal() {
        let message = format!("a name that begins with {REHEARSAL_PREFIX} is reserved");
        return Err(Error::invalid("preview", message));
    }

    let mut inputs = with_overlay(jaco, overlay.and(environment))?;
    inputs.is_strict = true;
    inputs.preview = Some(name.to_owned());
    Ok((
        deployment,
        with_inputs(source, jaco, compose, environment, inputs)?,
    ))
}

/// Reads the manifests like [`read`], but tolerates a missing `jaco.yaml` if no path is specified.
#[doc(hidden)]
pub fn read_or_default(
    jaco: Option<&Path>,
    compose: &[PathBuf],
    environment: Option<&str>,
    is_strict: bool,
) -> Result<Manifests, Error> {
    let default = Path::new(JACO);
    if jaco.is_some() || environment.is_some() || default.exists() {
        return read_environment(jaco.unwrap_or(default), compose, environment, is_strict);
    }
    with_compose(minimal_jaco("unnamed"), default, compose, None, is_strict)
}

/// Reads only the compose files, for generating a `jaco.yaml`. If they have no `name`, the
/// deployment is named after the current directory.
#[doc(hidden)]
pub fn read_for_init(compose: &[PathBuf]) -> Result<Manifests, Error> {
    let mut jaco = minimal_jaco(&default_deployment_name());
    if let Some(name) = folder_name(Path::new(JACO)) {
        jaco.text += &format!("folder: {name} # a copy under another name is another project\n");
    }

    with_compose(jaco, Path::new(JACO), compose, None, false)
}

/// Returns a minimal `jaco.yaml` to use in place of a missing one.
fn minimal_jaco(name: &str) -> Source {
    Source {
        name: JACO.to_owned(),
        text: format!("deployment: {name}\n"),
    }
}

/// Returns the default deployment name for the current directory.
#[doc(hidden)]
pub fn default_deployment_name() -> String {
    folder_name(Path::new(JACO)).unwrap_or_else(|| "my-app".to_owned())
}

/// Returns the name of the folder of a `jaco.yaml`, as the name of a deployment.
fn folder_name(jaco: &Path) -> Option<String> {
    let folder = Path::new(".").join(jaco.parent()?).canonicalize().ok()?;

    deployment_name(&folder.file_name()?.to_string_lossy())
}

/// The keys of `jaco.yaml` that tie a folder to a deployment.
#[derive(serde::Deserialize)]
struct NameKeys {
    deployment: String,
    folder: Option<String>,
}

impl NameKeys {
    fn read(jaco: &Path) -> Option<Self> {
        serde_saphyr::from_str(&source(jaco).ok()?.text).ok()
    }
}

/// Returns the deployment that `./jaco.yaml` names, if that file exists and can be read.
#[doc(hidden)]
pub fn local_deployment() -> Option<String> {
    Some(NameKeys::read(Path::new(JACO))?.deployment)
}

/// Checks that a deployment that is named after its folder is not used from a renamed copy. Under
/// docker compose, such a copy is a second project.
#[doc(hidden)]
pub fn check_folder(jaco: &Path) -> Result<(), Error> {
    let Some(NameKeys { deployment, folder }) = NameKeys::read(jaco) else {
        return Ok(());
    };
    if folder.as_ref() != Some(&deployment) || folder == folder_name(jaco) {
        return Ok(());
    }

    let message = format!(
        "{JACO} was written for a folder named {deployment}; to run this copy next to it, change \
         `deployment` and the domains, and to manage {deployment} from here, remove the line \
         `folder`"
    );
    Err(Error::invalid("folder", message))
}

/// Returns the `COMPOSE_PROJECT_NAME` of the shell, or else of the project in the current folder.
#[doc(hidden)]
pub fn chosen_project() -> Option<String> {
    let inputs = ProjectInputs {
        shell: Some(shell()),
        is_offline: true,
        ..ProjectInputs::default()
    };

    jaco_core::manifest::chosen_project(
        &source(Path::new(JACO)).ok()?,
        &LocalFiles::in_directory_of(JACO).with(&inputs),
    )
}

fn shell() -> BTreeMap<String, String> {
    let unicode =
        |(name, value): (OsString, OsString)| name.into_string().ok().zip(value.into_string().ok());

    std::env::vars_os().filter_map(unicode).collect()
}

/// Returns the deployment of an environment of `./jaco.yaml`.
#[doc(hidden)]
pub fn deployment_of_environment(environment: &str) -> Result<String, Error> {
    let jaco = Path::new(JACO);
    let inputs = with_overlay(jaco, Some(environment))?;

    Ok(named_deployment(
        &source(jaco)?,
        &LocalFiles::in_directory_of(JACO).with(&inputs),
    )?)
}

/// Returns inputs that have only the overlay of an environment.
fn with_overlay(jaco: &Path, environment: Option<&str>) -> Result<ProjectInputs, Error> {
    let mut inputs = ProjectInputs::default();
    let Some(name) = environment else {
        return Ok(inputs);
    };
    let invalid =
        |message: String| Error::new(ErrorCode::ValidationFailed, message).with("field", "--env");

    if !is_dns_label(name, MAX_ENVIRONMENT_NAME) || name == "override" {
        return Err(invalid(format!(
            "environment name {name:?} must be 1 to {MAX_ENVIRONMENT_NAME} lower-case letters, \
             digits and inner hyphens, and not \"override\""
        )));
    }
    let path = overlay_of(jaco, name).ok_or_else(|| {
        invalid(format!(
            "{} does not exist; create it with a `deployment` of its own",
            jaco.with_extension(format!("{name}.yaml")).display()
        ))
    })?;

    inputs.overlay = Some(source(&path)?);
    Ok(inputs)
}

fn overlay_of(file: &Path, environment: &str) -> Option<PathBuf> {
    ["yaml", "yml"]
        .into_iter()
        .map(|extension| file.with_extension(format!("{environment}.{extension}")))
        .find(|path| path.exists())
}

/// Finds an environment's compose file: named after the first one, or else after any usual name.
fn compose_overlay(first: &Path, environment: &str) -> Option<PathBuf> {
    let mut usual = COMPOSE_NAMES.iter().map(|name| first.with_file_name(name));

    overlay_of(first, environment).or_else(|| usual.find_map(|file| overlay_of(&file, environment)))
}

fn with_compose(
    jaco_source: Source,
    jaco: &Path,
    compose: &[PathBuf],
    environment: Option<&str>,
    is_strict: bool,
) -> Result<Manifests, Error> {
    let mut inputs = with_overlay(jaco, environment)?;
    inputs.is_strict = is_strict;
    inputs.shell = Some(shell());

    with_inputs(jaco_source, jaco, compose, environment, inputs)
}

fn with_inputs(
    jaco_source: Source,
    jaco: &Path,
    compose: &[PathBuf],
    environment: Option<&str>,
    inputs: ProjectInputs,
) -> Result<Manifests, Error> {
    let discovered = match compose {
        [] => match listed_files(&jaco_source, &inputs)? {
            listed if listed.is_empty() => discover(jaco)?,
            listed => listed,
        },
        _ => Vec::new(),
    };
    let (first, others) = compose
        .split_first()
        .or(discovered.split_first())
        .expect("discover() returns at least one file");

    let overlay = environment
        .and_then(|name| compose_overlay(first, name))
        .filter(|path| path != first && !others.contains(path));

    if inputs.is_strict {
        let named = [&[jaco.to_owned()], compose].concat();
        let jaco_overlay = environment.and_then(|name| overlay_of(jaco, name));
        require_inside(
            &named,
            discovered.iter().chain(&overlay).chain(&jaco_overlay),
        )?;
    }

    let from_stdin = first == Path::new("-");
    let compose = if from_stdin {
        let mut bytes = Vec::new();
        let text = std::io::stdin()
            .take(MAX_MANIFEST as u64 + 1)
            .read_to_end(&mut bytes)
            .and_then(|_| decode_text(&bytes).map_err(std::io::Error::other))
            .map_err(|error| file_error("read", Path::new("-"), &error))?;
        Source {
            name: "-".to_owned(),
            text,
        }
    } else {
        source(first)?
    };

    let overrides = others
        .iter()
        .chain(&overlay)
        .map(|path| source(path))
        .collect::<Result<_, _>>()?;
    Ok(Manifests {
        jaco: jaco_source,
        compose,
        overrides,
        from_stdin,
        discovered,
        environment: environment.map(str::to_owned),
        inputs,
    })
}

/// Returns the paths in `COMPOSE_FILE`.
fn listed_files(jaco: &Source, inputs: &ProjectInputs) -> Result<Vec<PathBuf>, Error> {
    let listed = compose_files(jaco, &LocalFiles::in_directory_of(&jaco.name).with(inputs))?;

    Ok(listed.iter().map(|path| expand_home(path)).collect())
}

/// Checks that neither a link nor `COMPOSE_FILE` leads out of the directories that the user has
/// chosen: the current one, and those of the `named` files.
fn require_inside<'a>(
    named: &'a [PathBuf],
    found: impl Iterator<Item = &'a PathBuf>,
) -> Result<(), Error> {
    let chosen: Vec<PathBuf> = named
        .iter()
        .filter_map(|path| path.parent())
        .chain([Path::new(".")])
        .filter_map(|directory| directory.canonicalize().ok())
        .collect();

    for path in named.iter().chain(found) {
        let is_outside = |real: PathBuf| !chosen.iter().any(|inside| real.starts_with(inside));
        if path.canonicalize().is_ok_and(is_outside) {
            let message = format!(
                "{} leads outside the project; --strict does not allow this",
                path.display()
            );
            return Err(Error::new(ErrorCode::ValidationFailed, message));
        }
    }

    Ok(())
}

impl Manifests {
    /// Replaces the text of `jaco.yaml`, to check it before the file is written.
    pub fn set_jaco_text(&mut self, text: String) {
        self.jaco.text = text;
    }

    /// Returns the bundle to deploy, with no compose profile enabled and no image built.
    ///
    /// # Errors
    ///
    /// Fails if the manifests are invalid. [`Self::resolve`] returns each violation by itself.
    pub fn bundle(&self) -> Result<Bundle, Error> {
        let resolved = self.resolve(&[], false, Builds::Done(&BTreeMap::new()));

        match resolved.bundle {
            Some(bundle) if resolved.report.is_empty() => Ok(bundle),
            _ => Err(resolved.report.into()),
        }
    }

    /// Resolves the manifests, reading the files that they refer to.
    pub fn resolve(&self, profiles: &[String], strict: bool, builds: Builds<'_>) -> Resolved {
        let request = self.request(profiles, strict);
        resolve(&ResolveRequest { builds, ..request }, &self.files())
    }

    /// Returns the image builds that the services define.
    pub fn builds(&self, profiles: &[String]) -> Result<Vec<Build>, Report> {
        builds(&self.request(profiles, false), &self.files())
    }

    /// Works like [`Self::builds`], and adds the platforms, secrets and values of arguments.
    pub fn service_builds(&self, profiles: &[String]) -> Result<Vec<ServiceBuild>, Report> {
        service_builds(&self.request(profiles, false), &self.files())
    }

    /// Generates an initial `jaco.yaml`. See [`starter()`].
    pub fn starter(&self, profiles: &[String], domain: Option<&str>) -> Result<Starter, Report> {
        starter(&self.request(profiles, false), domain, &self.files())
    }

    /// Returns the name that docker compose gives this project, whose files resolve to `bundle`.
    pub fn compose_project(&self, bundle: &Bundle) -> String {
        let directory = Path::new(".")
            .join(self.directory())
            .canonicalize()
            .unwrap_or_default();
        let folder = directory.file_name().unwrap_or_default().to_string_lossy();

        jaco_core::manifest::compose_project(&self.jaco, &self.files(), bundle, &folder)
    }

    /// Returns the name of the deployment.
    pub fn deployment(&self) -> Result<String, Report> {
        named_deployment(&self.jaco, &self.files())
    }

    /// Returns the directory of `jaco.yaml`.
    pub fn directory(&self) -> PathBuf {
        LocalFiles::in_directory_of(&self.jaco.name).project
    }

    /// Returns the inputs that `environment:` asks for. This crate never runs a command.
    pub fn required_inputs(&self) -> Result<RequiredInputs, Report> {
        required_inputs(&self.jaco, &self.files())
    }

    /// Reads other compose files if the collected inputs have changed `COMPOSE_FILE`.
    ///
    /// # Errors
    ///
    /// Fails if such a file is unreadable or outside the project.
    pub fn with_listed_files(self) -> Result<Self, Error> {
        if self.discovered.is_empty() {
            return Ok(self);
        }
        let listed = listed_files(&self.jaco, &self.inputs)?;
        if listed.is_empty() || listed == self.discovered {
            return Ok(self);
        }

        // The author of a stored variable must not choose among the other projects of this machine.
        let jaco = PathBuf::from(&self.jaco.name);
        require_inside(std::slice::from_ref(&jaco), listed.iter()).map_err(|_| {
            let message = "COMPOSE_FILE leads outside the project; name the files with --compose";
            Error::invalid("environment", message)
        })?;

        with_inputs(
            self.jaco,
            &jaco,
            &[],
            self.environment.as_deref(),
            self.inputs,
        )
    }

    /// Returns the commands of secrets. See [`commands_of_secrets`].
    pub fn commands_of_secrets(&self, profiles: &[String]) -> Result<Vec<ValueCommand>, Report> {
        commands_of_secrets(&self.request(profiles, false), &self.files())
    }

    /// Returns the place for the inputs that the caller collects.
    pub fn inputs_mut(&mut self) -> &mut ProjectInputs {
        &mut self.inputs
    }

    fn files(&self) -> LocalFiles<'_> {
        LocalFiles::in_directory_of(&self.compose.name).with(&self.inputs)
    }

    fn request<'a>(&'a self, profiles: &'a [String], strict: bool) -> ResolveRequest<'a> {
        ResolveRequest {
            jaco: &self.jaco,
            compose: &self.compose,
            overrides: &self.overrides,
            compose_has_base_dir: !self.from_stdin,
            profiles,
            strict,
            builds: Builds::Assumed,
        }
    }

    /// Returns the text of the file `name`, so that a violation can quote it.
    pub fn text(&self, name: &str) -> Option<String> {
        [&self.jaco, &self.compose]
            .into_iter()
            .find(|source| source.name == name)
            .map(|source| source.text.clone())
            .or_else(|| decode_text(&read_file(Path::new(name), MAX_MANIFEST).ok()?).ok())
    }
}

fn source(path: &Path) -> Result<Source, Error> {
    let failed = |error: &std::io::Error| file_error("read", path, error);
    let bytes = read_file(path, MAX_MANIFEST).map_err(|error| failed(&error))?;
    let text = decode_text(&bytes).map_err(|error| failed(&std::io::Error::other(error)))?;
    Ok(Source {
        // `jaco_core` joins paths with slashes, which Windows also accepts.
        name: path.display().to_string().replace(MAIN_SEPARATOR, "/"),
        text,
    })
}

/// Finds the compose file next to `jaco.yaml`, and its override file if there is one.
fn discover(jaco: &Path) -> Result<Vec<PathBuf>, Error> {
    let dir = jaco.parent().unwrap_or(Path::new(""));
    let first = |names: &[&str]| {
        let mut paths = names.iter().map(|name| dir.join(name));
        paths.find(|path| path.is_file())
    };

    let found = first(&COMPOSE_NAMES).ok_or_else(|| {
        let place = if dir.as_os_str().is_empty() {
            "this directory".to_owned()
        } else {
            dir.display().to_string()
        };
        let names = COMPOSE_NAMES.join(", ");
        let message = format!("no compose file in {place}: looked for {names}");
        Error::new(ErrorCode::ValidationFailed, message)
    })?;

    Ok([found].into_iter().chain(first(&OVERRIDE_NAMES)).collect())
}
