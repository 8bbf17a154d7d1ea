//! `jaco deploy`: deploys a directory with a compose file in one command and prints its URLs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use jaco_client::project::{self, JACO, Manifests};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::ServiceName;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::manifest::{Builds, DomainChoice};
use jaco_core::shell::Suggestion;

use super::project_path::require_manifest;
use super::{apply, init};
use crate::args::{Apply, DeployArgs, manifest_of};
use crate::{Context, Failure, exit};

pub(crate) async fn run(context: &Context, mut args: DeployArgs) -> Result<(), Failure> {
    let services = take_services(context, &mut args)?;
    enter_project(&mut args)?;

    // An environment needs files that cannot be generated.
    let is_new =
        args.jaco == Path::new(JACO) && !args.jaco.exists() && context.environment.is_none();
    let mut generated = None;
    if is_new {
        generated = Some(create_jaco_yaml(context, &args).await?);
    } else if let Some(domain) = &args.domain {
        check_domain(context, &args, domain)?;
    }

    let apply = Apply {
        jaco: args.jaco,
        build: (!args.no_build).then_some(args.build_flags),
        keeps_builds: args.no_build,
        move_in: args.move_in,
        services,
        flags: args.flags,
    };
    let manifests = match generated {
        Some(manifests) if apply.flags.dry_run => manifests,
        _ => apply::read_manifests(context, &apply)?,
    };
    let applied = apply::apply(context, &apply, manifests).await?;
    if apply.flags.dry_run {
        return Ok(());
    }

    let name = &applied.deployment;
    context.printer.note(&format!(
        "Next: `jaco status {name}`, `jaco logs {name}/<service>`"
    ));
    Ok(())
}

/// Sets the project from the first word if that is one, and returns the others as services.
///
/// In a project, `web` is the service even if a folder `web` has its sources.
fn take_services(context: &Context, args: &mut DeployArgs) -> Result<BTreeSet<ServiceName>, Error> {
    // Files with mistakes lead to the apply, which reports them.
    let is_declared = |name: &str| {
        let spec = local_spec(context, args, Path::new(JACO)).ok().flatten();
        spec.is_none_or(|spec| spec.services.contains_key(name))
    };
    let is_service = |word: &Path| {
        Path::new(JACO).exists()
            && word.file_name() == Some(word.as_os_str())
            && word.extension().is_none_or(|extension| extension != "yaml")
            && !word.is_file()
            && !word.join(JACO).exists()
            && (!word.is_dir() || is_declared(&word.to_string_lossy()))
    };

    let mut words = args.words.iter().peekable();
    let project = words.next_if(|word| !is_service(word));
    let jaco = project.cloned().map_or_else(|| JACO.into(), manifest_of);

    let services = BTreeSet::from_iter(words.map(|word| ServiceName::new(word.to_string_lossy())));
    if !services.is_empty() && args.flags.pull {
        let message = "--pull applies to all services; for one, run `jaco image update <service>`";
        return Err(Error::invalid("--pull", message));
    }

    args.jaco = jaco;
    Ok(services)
}

/// Resolves a project without the cluster. Returns `None` if its files have mistakes.
fn local_spec(
    context: &Context,
    args: &DeployArgs,
    jaco: &Path,
) -> Result<Option<DeploymentSpec>, Error> {
    let flags = &args.flags;
    let environment = context.environment.as_deref();

    let mut manifests =
        project::read_environment(jaco, &flags.files.compose, environment, flags.strict)?;
    manifests.inputs_mut().is_offline = true;
    Ok(manifests
        .resolve(&flags.files.profiles, flags.strict, Builds::Assumed)
        .spec)
}

/// Changes to the project's folder, and adjusts the paths of the arguments to it.
fn enter_project(args: &mut DeployArgs) -> Result<(), Failure> {
    let name = PathBuf::from(args.jaco.file_name().unwrap_or_default());
    if name != Path::new(JACO) && !args.jaco.exists() {
        let message = format!(
            "{} does not exist; name the folder of a project, or run `jaco deploy` in it",
            args.jaco.display()
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).into());
    }
    require_manifest(&args.jaco)?;

    let Some(folder) = args.jaco.parent().filter(|folder| *folder != Path::new("")) else {
        return Ok(());
    };
    for file in &mut args.flags.files.compose {
        if file != Path::new("-") {
            *file =
                std::path::absolute(&*file).map_err(|error| exit::file("open", file, &error))?;
        }
    }

    std::env::set_current_dir(folder).map_err(|error| exit::file("open", folder, &error))?;
    args.jaco = name;
    Ok(())
}

/// Checks that the existing `jaco.yaml` has the route that `--domain` asks for, so that the same
/// command can be repeated.
fn check_domain(context: &Context, args: &DeployArgs, text: &str) -> Result<(), Failure> {
    let spec = local_spec(context, args, &args.jaco)?;
    let (Some(spec), Some(choice)) = (spec, DomainChoice::parse(text)) else {
        // The apply reports what is wrong with the files.
        return Ok(());
    };

    if spec.routes.iter().any(|route| choice.matches(route)) {
        return Ok(());
    }
    let message = format!(
        "{JACO} already exists and has no route for {text}; add one under `routes:`, or remove the \
         file to have it written again"
    );
    Err(Error::new(ErrorCode::ValidationFailed, message)
        .with("field", "--domain")
        .into())
}

/// Creates the missing `jaco.yaml`, using a trial domain if no domain is specified. A dry run only
/// returns the manifests with it.
async fn create_jaco_yaml(context: &Context, args: &DeployArgs) -> Result<Manifests, Failure> {
    let files = &args.flags.files;
    let domain = args.domain.as_deref();

    let mut neighbours = files.compose.iter().map(|file| file.with_file_name(JACO));
    if let Some(own) = neighbours.find(|path| path.exists()) {
        let message = format!(
            "this compose file has its own project; run `jaco deploy {}`",
            own.display()
        );
        return Err(Error::invalid("--compose", message).into());
    }

    let profiles = &files.profiles;
    let mut manifests = project::read_for_init(&files.compose)?;
    let mut starter = init::generate(context, &manifests, profiles, domain)?;
    if !starter.without_domain.is_empty() {
        let domain = match init::prompt_domain(&starter, "use a temporary domain")? {
            Some(domain) => domain,
            None => init::choose_trial_domain(context).await?,
        };
        starter = init::generate(context, &manifests, profiles, Some(&domain))?;
    }

    if let Some(domain) = domain
        .and_then(DomainChoice::parse)
        .map(DomainChoice::domain)
        && !starter.routes(domain)
    {
        let message = format!(
            "the compose file does not show which route {domain} can safely get; pass --domain \
             {domain}=<service>:<port>, or run {} and choose among the routes that it writes",
            Suggestion::new("jaco init --domain").arg(domain)
        );
        return Err(Error::invalid("--domain", message).into());
    }

    if starter.drops_site {
        let message = "the compose file publishes port 80 or 443, which JACO's ingress uses, and \
                       no route can safely take its place; run `jaco init`, and choose the routes \
                       in the jaco.yaml that it writes";
        return Err(Error::invalid("ports", message).into());
    }

    // Once the file exists, a repeated command would pass for an update.
    manifests.set_jaco_text(starter.text.clone());
    init::check_name(context, &manifests, &args.flags.inputs.accepted_losses()).await?;

    if args.flags.dry_run {
        context.printer.note(&format!("Would write {JACO}."));
        return Ok(manifests);
    }

    init::write(context, &starter)?;

    let note = format!("Wrote {JACO}. You can edit it and run `jaco deploy` again at any time.");
    context.printer.note(&note);
    Ok(manifests)
}
