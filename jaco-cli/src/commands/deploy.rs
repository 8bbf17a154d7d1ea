//! `jaco deploy`: deploys a directory with a compose file in one command and prints its URLs.

use std::path::{Path, PathBuf};

use jaco_client::project::{self, JACO};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::{Builds, DomainChoice};

use super::{apply, init};
use crate::args::{Apply, ComposeFiles, DeployArgs, ProjectData};
use crate::{Context, Failure, exit};

pub(crate) async fn run(context: &Context, args: DeployArgs) -> Result<(), Failure> {
    let directory = &args.directory;
    if directory.is_file() {
        let message = format!(
            "{} is a file; name its folder, and choose an environment with --env",
            directory.display()
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).into());
    }

    std::env::set_current_dir(directory).map_err(|error| exit::file("open", directory, &error))?;

    // An environment needs files that cannot be generated.
    let has_files = Path::new(JACO).exists() || context.environment.is_some();
    match (has_files, args.domain) {
        (false, domain) => create_jaco_yaml(context, &args.profiles, domain.as_deref()).await?,
        (true, None) => {}
        (true, Some(domain)) => check_domain(context, &args.profiles, &domain)?,
    }

    let project_data = if args.move_in {
        ProjectData::MoveIn
    } else if args.start_empty || context.environment.is_some() {
        ProjectData::Ignore
    } else {
        ProjectData::Ask
    };
    let apply = Apply {
        jaco: PathBuf::from(JACO),
        files: ComposeFiles {
            profiles: args.profiles,
            ..ComposeFiles::default()
        },
        inputs: args.inputs,
        strict: false,
        build: true,
        on: args.on,
        no_cache: args.no_cache,
        pull: false,
        dry_run: false,
        project_data,
        waiting: args.waiting.by_default(),
    };
    let applied = apply::apply(context, &apply).await?;

    let name = &applied.deployment;
    context.printer.note(&format!(
        "Next: `jaco status {name}`, `jaco logs {name}/<service>`"
    ));
    Ok(())
}

/// Checks that the existing `jaco.yaml` has the route that `--domain` asks for, so that the same
/// command can be repeated.
fn check_domain(context: &Context, profiles: &[String], text: &str) -> Result<(), Failure> {
    let mut manifests =
        project::read_environment(Path::new(JACO), &[], context.environment.as_deref(), false)?;
    manifests.inputs_mut().is_offline = true;
    let resolved = manifests.resolve(profiles, false, Builds::Assumed);
    let (Some(spec), Some(choice)) = (resolved.spec, DomainChoice::parse(text)) else {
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

/// Creates the missing `jaco.yaml`, using a trial domain if no domain is specified.
async fn create_jaco_yaml(
    context: &Context,
    profiles: &[String],
    domain: Option<&str>,
) -> Result<(), Failure> {
    let manifests = project::read_for_init(&[])?;
    let mut starter = init::generate(context, &manifests, profiles, domain)?;
    if !starter.without_domain.is_empty() {
        let domain = match init::prompt_domain(&starter, "use a temporary domain")? {
            Some(domain) => domain,
            None => init::choose_trial_domain(context).await?,
        };
        starter = init::generate(context, &manifests, profiles, Some(&domain))?;
    }
    init::write(context, &starter)?;
    init::report_unused_domain(context, &starter, domain);

    let note = format!("Wrote {JACO}. You can edit it and run `jaco deploy` again at any time.");
    context.printer.note(&note);
    Ok(())
}
