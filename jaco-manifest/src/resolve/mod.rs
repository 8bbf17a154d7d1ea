//! Client-side resolution: turns the user's files into a self-contained bundle for the daemon.
//!
//! The steps are: the overlay, `environment:` sources, `include`, `extends`, profiles and env
//! files, then secrets, configs and binds while the document is decoded. Resolution continues after
//! an error, so one run reports all violations.

mod binds;
mod build_keys;
pub(crate) mod builds;
mod env_files;
mod env_text;
mod extends;
mod file_access;
mod fill;
mod fixed_addresses;
mod include;
mod inherited;
mod jobs;
mod loader;
mod normalize;
mod overlay;
mod preview_secrets;
mod profiles;
pub(crate) mod project_name;
mod reading;
mod rebase;
mod recording;
mod reserved_labels;
mod secret_commands;
mod shell_paths;
mod stdin;
mod supplied;
mod unread_variables;
mod use_log;
mod variables;

use binds::BindOverrides;
use build_keys::BuildReader;
pub use build_keys::{BuildExtras, ServiceBuild, is_secret_id};
pub use builds::{ASSUMED_IMAGE, Build, Builds};
use inherited::EnvironmentFiles;
use loader::Loader;
use overlay::{BaseDeployment, MergedJaco};
use reading::ProjectReader;
use recording::RecordingFiles;
use secret_commands::CommandSecret;
use variables::{FILES, FileVariables};

pub(crate) use self::variables::is_built_in;
use super::assemble::assemble;
use super::bounds::{MAX_EXPANDED, MAX_MANIFEST, MAX_MERGED_FILES};
use super::bundle::Bundle;
use super::classify::{self, KeyUse};
use super::document::Document;
use super::findings::Findings;
pub use super::inputs::Source;
use super::inputs::{RequiredInputs, ValueCommand};
use super::position::FileId;
use super::read::{Path, View};
use super::spec::DeploymentSpec;
use super::starter::{DomainChoice, Starter};
use super::variable_sources::VariableSource;
use super::yaml::{self, YamlEntry, YamlNode};
use super::{merge, paths, placeholders};
use crate::project_files::{COMPOSE_NAMES, ProjectFiles};
use crate::values::error::{Error, ErrorCode, Report};
use crate::values::id::{DeploymentName, PREVIEW_ENVIRONMENT};
use crate::values::notice::FileNotice;

/// The kind that `jaco init` writes for a bind of a build context.
const BUILD_CONTEXT_KIND: &str =
    "config # the build context; remove the mount if the image has these files";

/// The input of [`resolve`].
#[derive(Clone, Copy, Debug)]
pub struct ResolveRequest<'a> {
    /// The `jaco.yaml` file.
    pub jaco: &'a Source,
    /// The first compose file.
    pub compose: &'a Source,
    /// Additional compose files, each merged over the preceding ones.
    pub overrides: &'a [Source],
    /// False when the compose file came from standard input.
    pub compose_has_base_dir: bool,
    /// The enabled profiles. If empty, `COMPOSE_PROFILES` is used.
    pub profiles: &'a [String],
    /// If true, sending files from outside the project or process environment variables is an
    /// error.
    pub strict: bool,
    /// The treatment of services with `build:`.
    pub builds: Builds<'a>,
}

/// The result of [`resolve`]. `bundle`, `spec` and `document` are set only if the report is empty.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// All violations in the manifests.
    pub report: Report,
    /// The compose keys that the files use, with their classes.
    pub keys: Vec<KeyUse>,
    /// Notices about settings that have no effect, or an unexpected one.
    pub notices: Vec<FileNotice>,
    /// The bundle to send to the daemon.
    pub bundle: Option<Bundle>,
    /// The spec that the daemon will derive from the bundle.
    pub spec: Option<DeploymentSpec>,
    /// The compose files merged into one self-contained document.
    pub document: Option<Document>,
}

/// Reads, merges, interpolates and validates the manifests.
pub fn resolve(request: &ResolveRequest<'_>, files: &dyn ProjectFiles) -> Resolved {
    let findings = Findings::default();
    let mut keys = Vec::new();
    let mut files = RecordingFiles::new(files, &request.jaco.name, &request.compose.name);
    files.is_strict |= request.strict;
    let parts = resolve_parts(request, &files, &findings, &mut keys);
    let (report, mut notices) = findings.into_parts();
    notices.retain(|notice| !builds::is_built(request.builds, &notice.path));
    let (spec, complete) = parts.filter(|_| report.is_empty()).unzip();
    let (bundle, document) = complete.flatten().unzip();
    Resolved {
        report,
        keys,
        notices,
        bundle,
        spec,
        document,
    }
}

/// Returns the compose files that `COMPOSE_FILE` lists in the `environment:` file, if any. Errors
/// in either file are left for [`resolve`] to report.
///
/// # Errors
///
/// `validation_failed` for more than 32 files, or if the caller may not read the stored list.
pub fn compose_files(jaco: &Source, files: &dyn ProjectFiles) -> Result<Vec<String>, Error> {
    let findings = Findings::default();
    let document = overlay::load(jaco, findings.open(&jaco.name), files, &findings).document;
    let files = RecordingFiles::new(files, &jaco.name, &jaco.name);
    let variables = FileVariables::load(&jaco.name, document.as_ref(), &files, &findings);
    if variables.get(FILES) == Some(placeholders::placeholder(FILES).as_str()) {
        let message =
            "this plan cannot read the stored COMPOSE_FILE; name the files with --compose";
        return Err(Error::invalid("environment", message));
    }
    let of_shell = Findings::default();
    variables.compare_with_unread(FILES, None);
    variables.check_unread(&of_shell);
    let mut conflicts = of_shell.into_parts().0.violations.into_iter();
    if let Some(conflict) = conflicts.find(|conflict| conflict.details["variable"] == FILES) {
        return Err(Error::invalid("environment", conflict.message));
    }
    if variables.compose_files().count() > MAX_MERGED_FILES {
        let message = format!("COMPOSE_FILE lists more than {MAX_MERGED_FILES} files");
        return Err(Error::new(ErrorCode::ValidationFailed, message));
    }
    let locate = |path| paths::join(paths::parent(&jaco.name), path);
    Ok(variables.compose_files().map(locate).collect())
}

/// Returns the inputs to collect before the compose files can be read.
///
/// # Errors
///
/// Returns the violations in `environment:` and in the overlay, if any input is required.
/// Otherwise, [`resolve`] reports them together with all others.
pub fn required_inputs(jaco: &Source, files: &dyn ProjectFiles) -> Result<RequiredInputs, Report> {
    let findings = Findings::default();
    let mut required = RequiredInputs {
        variables_of: None,
        commands: Vec::new(),
    };
    let Some(document) = overlay::load(jaco, findings.open(&jaco.name), files, &findings).document
    else {
        return Ok(required);
    };

    let mut is_needed = false;
    for source in variables::listed_sources(&document, &findings) {
        match source.value {
            VariableSource::File(_) | VariableSource::Shell => continue,
            VariableSource::Cluster => {
                required.variables_of = name_in(&document, &findings).map(owner_of_variables);
            }
            VariableSource::Command(command) => required.commands.push(command),
        }
        is_needed = true;
    }

    if is_needed && findings.has_violations() {
        return Err(findings.into_parts().0);
    }
    Ok(required)
}

/// All previews of a deployment have the same variables.
fn owner_of_variables(name: String) -> String {
    let parent = DeploymentName::new(&name).parent();

    parent.map_or(name, |parent| {
        parent.preview(PREVIEW_ENVIRONMENT).to_string()
    })
}

/// Returns the deployment that `jaco.yaml` and its overlay name.
///
/// # Errors
///
/// Returns the violations in the name and in the overlay.
pub fn named_deployment(jaco: &Source, files: &dyn ProjectFiles) -> Result<String, Report> {
    let findings = Findings::default();
    let document = overlay::load(jaco, findings.open(&jaco.name), files, &findings).document;
    let name = document.and_then(|document| name_in(&document, &findings));

    let (report, _) = findings.into_parts();
    name.filter(|_| report.is_empty()).ok_or(report)
}

fn name_in(node: &YamlNode, findings: &Findings) -> Option<String> {
    let view = View {
        node,
        path: &Path::Root,
        findings,
    };

    view.fields()?
        .require("deployment", super::jaco::deployment_name)
}

/// Returns the `x-command` of each secret that an active service uses. The [`required_inputs`] must
/// be present, since a command can contain variables.
///
/// # Errors
///
/// Returns the violations found while reading the compose files, if they have such a secret.
pub fn commands_of_secrets(
    request: &ResolveRequest<'_>,
    files: &dyn ProjectFiles,
) -> Result<Vec<ValueCommand>, Report> {
    let findings = Findings::default();
    let files = &RecordingFiles::new(files, &request.jaco.name, &request.compose.name);
    let documents = documents(request, files, &findings, &mut Vec::new());
    let secrets = documents.map_or_else(Vec::new, |documents| documents.secrets);

    if !secrets.is_empty() && findings.has_violations() {
        return Err(findings.into_parts().0);
    }
    Ok(secrets
        .into_iter()
        .filter_map(|secret| secret.command)
        .collect())
}

/// Generates a `jaco.yaml` for the compose files, starting with the text of `request.jaco`.
/// `domain` is used for published services that specify no domain. In the form
/// `<domain>=<service>:<port>` it describes one route.
///
/// # Errors
///
/// Returns the violations found while reading the compose files, or a service in `domain` that they
/// do not have.
pub fn starter(
    request: &ResolveRequest<'_>,
    domain: Option<&str>,
    files: &dyn ProjectFiles,
) -> Result<Starter, Report> {
    let mut files = RecordingFiles::new(files, &request.jaco.name, &request.compose.name);
    let starter = generate(request, domain, &files)?;

    // The file outlasts this shell, so a route must not rest on a default that the shell replaces.
    files.prefers_shell = true;
    if generate(request, domain, &files).is_ok_and(|other| other.routed != starter.routed) {
        let findings = Findings::default();
        let message = "variables of your shell change the routes that this file gets; write them \
                       in .env, or unset them";
        findings.invalid_file(findings.open(&request.compose.name), message);
        return Err(findings.into_parts().0);
    }
    Ok(starter)
}

fn generate(
    request: &ResolveRequest<'_>,
    domain: Option<&str>,
    files: &RecordingFiles<'_>,
) -> Result<Starter, Report> {
    let findings = Findings::for_starter();
    let documents = documents(request, files, &findings, &mut Vec::new());

    let choice = domain.and_then(DomainChoice::parse);
    if let Some(service) = choice.and_then(DomainChoice::service)
        && let Some(Documents {
            compose: Some(compose),
            file,
            ..
        }) = &documents
        && !compose
            .section("services")
            .iter()
            .any(|entry| entry.key == service)
    {
        let message = format!("--domain names the service {service:?}, which this file lacks");
        findings.invalid_file(*file, message);
    }

    match documents.and_then(|read| Some((read.compose?, read.off, read.variables))) {
        Some((compose, off, variables)) if !findings.has_violations() => {
            let has_base = request.compose_has_base_dir;
            let choices = BindOverrides::default();
            let reading =
                ProjectReader::new(files, &request.compose.name, has_base, &variables, &choices);
            // Leave any other errors for `jaco validate` to report.
            let decoded = super::compose::compose(
                View {
                    node: &compose,
                    path: &Path::Root,
                    findings: &findings,
                },
                &reading,
            );
            let services = decoded.map_or_else(Vec::new, |decoded| decoded.services);
            let is_privileged = |name: &str| {
                let mut privileged = services
                    .iter()
                    .filter(|it| it.unlabelled_privilege.is_some());
                privileged.any(|service| service.name.as_str() == name)
            };
            let name = compose.get("name").and(variables.project_name());
            let head = &super::starter::named(&request.jaco.text, name);

            let builds = BuildReader {
                document: &compose,
                base: "",
                variables: &variables,
                files,
            }
            .decode(&findings);
            let binds = |path: &str| {
                let bind = paths::join_explicit("", path);
                let suggested = reading.suggested_kind(&bind)?;

                // A volume would keep the first version of the source code.
                let is_source = !paths::is_in_home(&bind)
                    && builds
                        .iter()
                        .any(|service| paths::join_explicit("", &service.build.context) == bind);
                Some((
                    bind,
                    if is_source {
                        BUILD_CONTEXT_KIND
                    } else {
                        suggested
                    },
                ))
            };
            Ok(super::starter::write(
                &compose,
                &off,
                head,
                choice,
                is_privileged,
                binds,
            ))
        }
        _ => Err(findings.into_parts().0),
    }
}

/// Returns the images that the compose files require to be built.
///
/// # Errors
///
/// Returns the violations found while reading the compose files.
pub fn builds(
    request: &ResolveRequest<'_>,
    files: &dyn ProjectFiles,
) -> Result<Vec<Build>, Report> {
    let builds = service_builds(request, files)?;

    Ok(builds.into_iter().map(|service| service.build).collect())
}

/// Works like [`builds()`], and adds the platforms, the secrets and the values of arguments.
///
/// # Errors
///
/// Returns the violations found while reading the compose files.
pub fn service_builds(
    request: &ResolveRequest<'_>,
    files: &dyn ProjectFiles,
) -> Result<Vec<ServiceBuild>, Report> {
    let findings = Findings::default();
    let builds = Builds::Refused;
    let request = ResolveRequest { builds, ..*request };
    let files = &RecordingFiles::new(files, &request.jaco.name, &request.compose.name);
    let documents = documents(&request, files, &findings, &mut Vec::new());
    let builds = documents.and_then(|documents| {
        let reader = BuildReader {
            document: documents.compose.as_ref()?,
            base: paths::parent(&request.compose.name),
            variables: &documents.variables,
            files,
        };

        let mut builds = reader.decode(&findings);
        if let Some(base) = &documents.base {
            for build in &mut builds {
                build.foreign_env_files = &base.env_files - &base.shared_env_files;
            }
        }
        Some(builds)
    });

    let (report, _) = findings.into_parts();
    builds.filter(|_| report.is_empty()).ok_or(report)
}

/// Both parsed documents. A document that failed to parse is `None`.
struct Documents {
    jaco: Option<YamlNode>,
    /// The compose files merged into one self-contained document.
    compose: Option<YamlNode>,
    /// The services whose profiles are not enabled.
    off: Vec<YamlEntry>,
    variables: FileVariables,
    secrets: Vec<CommandSecret>,
    /// The deployment of which this is an environment or a preview.
    base: Option<BaseDeployment>,
    /// The value of `COMPOSE_PROJECT_NAME`, if a person has set it.
    chosen_name: Option<String>,
    /// The first compose file.
    file: FileId,
}

fn documents(
    request: &ResolveRequest<'_>,
    files: &RecordingFiles<'_>,
    findings: &Findings,
    keys: &mut Vec<KeyUse>,
) -> Option<Documents> {
    let jaco_file = findings.open(&request.jaco.name);
    let compose_file = findings.open(&request.compose.name);
    let mut sources = vec![(compose_file, request.compose)];
    let others = request.overrides.iter();
    sources.extend(others.map(|source| (findings.open(&source.name), source)));
    let manifests = std::iter::once((jaco_file, request.jaco)).chain(sources.iter().copied());
    for (file, source) in manifests {
        let bytes = source.text.len();
        if bytes > MAX_MANIFEST {
            let message = format!("file has {bytes} bytes; at most {MAX_MANIFEST} are allowed");
            findings.invalid_file(file, message);
            return None;
        }
    }
    let MergedJaco {
        document: jaco,
        mut base,
    } = overlay::load(request.jaco, jaco_file, files, findings);
    let variables = FileVariables::load(&request.jaco.name, jaco.as_ref(), files, findings);
    let loader = Loader::new(files, findings, paths::parent(&request.compose.name));
    let parsed = sources
        .iter()
        .map(|(file, source)| jobs::parse(&source.text, *file, findings));
    let parsed: Vec<Option<YamlNode>> = parsed.collect();

    let names = parsed.iter().rev().flatten();
    let names = names.filter_map(|document| document.get("name"));
    let chosen_name = project_name::chosen(&variables, files);
    let deployment = jaco.as_ref().and_then(|it| it.get("deployment"));
    let variables = variables.with_project_name(names.clone().chain(deployment));
    let mut environment = base.as_ref().zip(deployment).map(|(base, deployment)| {
        let name = YamlNode::text(&base.name, deployment.at);
        let of_base = base.variables(&files.unrecorded(), deployment.at);
        let of_base = of_base.with_project_name(names);
        EnvironmentFiles::new(&variables, of_base.with_project_name([&name].into_iter()))
    });

    let parsed = sources.iter().zip(parsed).map(|((_, source), document)| {
        let document = document?;
        keys.extend(classify::keys(&document));
        let Some(environment) = &mut environment else {
            return Some(filled(
                request, source, document, &loader, &variables, None, keys,
            ));
        };

        let owner = base
            .as_ref()
            .filter(|_| environment.is_common(&document, findings));
        let merged = filled(
            request,
            source,
            document.clone(),
            &loader,
            &variables,
            owner,
            keys,
        );
        environment.add(document, &loader);
        Some(merged)
    });
    // Collect eagerly, so that the other files are still checked if one fails to parse.
    let parsed: Vec<Option<YamlNode>> = parsed.collect();
    if let Some((base, environment)) = base.as_mut().zip(environment) {
        inherited::check(base, &environment, &loader);
    }
    if findings.is_stopped() {
        return None;
    }
    let all_parsed = parsed.iter().all(Option::is_some);
    let merged = parsed.into_iter().flatten().reduce(merge::document);
    let mut secrets = Vec::new();
    let (compose, off) = match merged.filter(|_| all_parsed) {
        Some(mut document) => {
            merge::drop_resets(&mut document);
            let profiles = variables.profiles(request.profiles);
            let off = profiles::select(&mut document, &profiles, findings);
            env_files::resolve(&mut document, &loader, &variables, base.as_ref());
            if let Some(base) = base.as_ref().filter(|_| findings.accepts_previews.get()) {
                preview_secrets::check_secrets(&document, base, findings);
            }
            if let Some(current) = files
                .inputs()
                .and_then(|inputs| inputs.current_compose.as_ref())
            {
                placeholders::assume_current(&mut document, current, findings);
            }
            reserved_labels::check(&document, findings);
            secrets = secret_commands::extract(&mut document, findings);
            normalize::normalize(&mut document, findings);
            builds::fill(&mut document, request.builds, variables.project_name());
            (Some(document), off)
        }
        None => (None, Vec::new()),
    };
    Some(Documents {
        jaco,
        compose,
        off,
        variables,
        secrets,
        base,
        chosen_name,
        file: compose_file,
    })
}

/// Returns the spec, and the bundle and document unless some values are unknown.
fn resolve_parts(
    request: &ResolveRequest<'_>,
    files: &RecordingFiles<'_>,
    findings: &Findings,
    keys: &mut Vec<KeyUse>,
) -> Option<(DeploymentSpec, Option<(Bundle, Document)>)> {
    let mut documents = documents(request, files, findings, keys)?;
    let inputs = files.inputs();
    secret_commands::supply(
        &documents.secrets,
        inputs,
        &mut documents.variables,
        findings,
    );

    if let Some(compose) = documents.compose.as_mut() {
        file_access::keep(compose, paths::parent(&request.compose.name), files);
    }

    let inactive = documents.off.iter().map(|entry| entry.key.clone());
    let inactive = inactive.collect();
    let has_base = request.compose_has_base_dir;
    let variables = &documents.variables;
    let choices = BindOverrides::new(documents.jaco.as_ref(), findings);
    let reading = ProjectReader::new(files, &request.compose.name, has_base, variables, &choices);
    if let Some(compose) = &documents.compose {
        fixed_addresses::check(compose, findings);
        shell_paths::check(compose, variables, findings);

        let builds = BuildReader {
            document: compose,
            base: paths::parent(&request.compose.name),
            variables,
            files,
        };
        builds.note_variables(findings);
        if request.strict && matches!(request.builds, Builds::Assumed) {
            builds.check_strictly(findings);
        }
    }
    let spec = assemble(
        documents.jaco.as_ref(),
        documents.compose.as_ref(),
        &inactive,
        &reading,
        findings,
    );
    variables.check_unread(findings);
    if let (Some(spec), Some(compose), Some(jaco)) = (&spec, &documents.compose, &documents.jaco) {
        super::starter::check_guards(compose, &documents.off, jaco, spec, findings);
        choices.warn_about_unused_binds(findings);
    }
    for notice in files.notices() {
        let refusal = || format!("{notice}; --strict does not allow this");
        if request.strict {
            findings.invalid_file(documents.file, refusal());
        } else if spec.is_some() {
            findings.notice_file(documents.file, &notice);
        }
    }

    let spec = spec?;
    if !variables.are_known() {
        return Some((spec, None));
    }

    let mut compose = documents.compose?;
    project_name::set(&mut compose, documents.chosen_name);
    let mut text = String::with_capacity(request.compose.text.len() * 2);
    yaml::write_json(&compose, &mut text);

    let jaco = match inputs.filter(|inputs| inputs.overlay.is_some() || inputs.preview.is_some()) {
        Some(_) => overlay::to_text(documents.jaco.as_ref()?),
        None => request.jaco.text.clone(),
    };
    let mut bundle = reading.into_bundle(jaco, text, inactive);
    if let Some(parent) = &documents.base {
        let directory = paths::parent(&request.compose.name);
        preview_secrets::check_copies(&bundle, &compose, directory, parent, findings);
    }

    let variants = std::iter::once(request.compose)
        .chain(request.overrides)
        .filter_map(|source| source.name.rsplit(['/', '\\']).next())
        .filter(|name| !COMPOSE_NAMES.contains(name))
        .map(str::to_owned);
    bundle.facts.compose_variants = variants.collect();

    let secrets = variables.secret_values_in(&bundle.compose, compose.at);
    bundle.facts.secret_values = secrets.iter().cloned().collect();
    let mut defaults = variables.uses.borrow_mut().take_defaults(&compose);
    defaults.append(&mut variables.uses.borrow_mut().of_env_files);
    bundle.facts.defaults = defaults;
    bundle.facts.absent_env_files = variables.uses.borrow().absent_files.clone();
    if inputs.is_some_and(|inputs| inputs.current_compose.is_some()) {
        bundle.facts.has_placeholders = true;
    } else if let Some(values) = inputs.and_then(|inputs| inputs.cluster.as_ref()) {
        let mounted: Vec<String> = bundle.variables.keys().cloned().collect();
        bundle.facts.hidden_variables = variables.uses.borrow().hidden.clone();
        bundle.facts.variable_uses = variables.uses_in(&compose, &mounted, values);
    }

    if bundle.facts.variable_uses.is_none() && !bundle.facts.has_placeholders {
        bundle.facts.local_templates = Some(variables.templates_in(&compose));
    }

    if bundle.sent_bytes() > MAX_EXPANDED {
        let message = format!("the files expand to more than {MAX_EXPANDED} bytes");
        findings.invalid_file(documents.file, message);
    }
    Some((spec, Some((bundle, Document::new(compose, documents.off)))))
}

/// Interpolates the document of one file, and merges its `include` and `extends`. `owner` is the
/// deployment from which an environment has inherited the file.
fn filled(
    request: &ResolveRequest<'_>,
    source: &Source,
    mut document: YamlNode,
    loader: &Loader<'_>,
    variables: &FileVariables,
    owner: Option<&BaseDeployment>,
    keys: &mut Vec<KeyUse>,
) -> YamlNode {
    loader.fill(&mut document, &source.text, variables, &Path::Root);
    if !request.compose_has_base_dir {
        stdin::refuse(&mut document, loader.findings);
    }
    let name = paths::file_name(&source.name);
    let document = include::resolve(document, &source.name, loader, variables, owner, keys);
    extends::resolve(document, name, loader, variables)
}
