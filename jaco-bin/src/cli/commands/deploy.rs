//! `jaco deploy`: deploys a directory with a compose file in one command and prints its URLs.

use std::path::{Path, PathBuf};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::view::changes::AppliedRevision;
use jaco_core::view::status::Status;

use super::{apply, init};
use crate::cli::args::{Apply, ComposeFiles, DeployArgs};
use crate::cli::files::{self, JACO};
use crate::cli::wiring::{client, messages, with_retries};
use crate::cli::{Context, Failure, exit};

/// Maximum time to wait for the deployment to become ready, in seconds.
const READY_TIMEOUT: u64 = 600;

pub(in crate::cli) async fn run(context: &Context, args: DeployArgs) -> Result<(), Failure> {
    let directory = &args.directory;
    std::env::set_current_dir(directory).map_err(|error| exit::file("open", directory, &error))?;
    match (Path::new(JACO).exists(), args.domain) {
        (false, domain) => create_jaco_yaml(context, &args.profiles, domain.as_deref()).await?,
        (true, None) => {}
        (true, Some(_)) => {
            let message = format!("{JACO} already exists: change the domain in that file");
            let error = Error::new(ErrorCode::ValidationFailed, message);
            return Err(error.with("field", "--domain").into());
        }
    }
    let apply = Apply {
        jaco: PathBuf::from(JACO),
        files: ComposeFiles {
            profiles: args.profiles,
            ..ComposeFiles::default()
        },
        strict: false,
        build: true,
        pull: false,
        dry_run: false,
        wait: true,
        no_wait: false,
        timeout: READY_TIMEOUT,
    };
    let applied = apply::apply(context, &apply).await?;
    print_next_steps(context, &applied).await
}

/// Creates the missing `jaco.yaml`, using a trial domain if no domain is specified.
async fn create_jaco_yaml(
    context: &Context,
    profiles: &[String],
    domain: Option<&str>,
) -> Result<(), Failure> {
    let manifests = files::read_for_init(&[])?;
    let mut starter = init::generate(context, &manifests, profiles, domain)?;
    if !starter.without_domain.is_empty() {
        let domain = match init::prompt_domain(&starter, "use a temporary domain")? {
            Some(domain) => domain,
            None => init::choose_trial_domain(context).await?,
        };
        starter = init::generate(context, &manifests, profiles, Some(&domain))?;
    }
    init::write(context, &starter)?;
    let note = format!("Wrote {JACO}. You can edit it and run `jaco deploy` again at any time.");
    context.printer.note(&note);
    Ok(())
}

/// Prints the deployment's URLs and suggests the next commands.
async fn print_next_steps(context: &Context, applied: &AppliedRevision) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let name = applied.deployment.as_str();
    let request = messages::StatusRequest {
        deployment: name.to_owned(),
        service: String::new(),
        consistent: false,
    };
    let status: Status = with_retries(|| client.status(request.clone())).await?;
    for route in status.routes.iter().filter(|it| it.redirect.is_none()) {
        let scheme = if route.tls { "https" } else { "http" };
        let path = route.path.trim_end_matches('/');
        let url = format!("{scheme}://{}{path}/", route.domain);
        let mut missing = status.certs.iter().filter(|cert| cert.not_after.is_none());
        let later = if missing.any(|cert| cert.domain == route.domain) {
            " once its certificate is issued (see `jaco cert list`)"
        } else {
            ""
        };
        let note = format!("{} is at {url}{later}", route.service);
        context.printer.note(&note);
    }
    let note = format!("Next: `jaco status {name}`, `jaco logs {name}/<service>`");
    context.printer.note(&note);
    Ok(())
}
