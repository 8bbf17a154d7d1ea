//! `deploy`: from a folder with a compose file to its URLs, in one command.

use std::path::{Path, PathBuf};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::view::changes::AppliedRevision;
use jaco_core::view::status::Status;

use super::{apply, init};
use crate::cli::args::{Apply, ComposeFiles, DeployArgs};
use crate::cli::files::{self, JACO};
use crate::cli::wiring::{client, messages, with_retries};
use crate::cli::{Context, Failure, exit};

/// How long the deployment may take to become ready, in seconds.
const READY_TIMEOUT: u64 = 600;

pub(in crate::cli) async fn run(context: &Context, args: DeployArgs) -> Result<(), Failure> {
    let directory = &args.directory;
    std::env::set_current_dir(directory).map_err(|error| exit::file("open", directory, &error))?;
    match (Path::new(JACO).exists(), args.domain) {
        (false, domain) => begin(context, &args.profiles, domain.as_deref()).await?,
        (true, None) => {}
        (true, Some(_)) => {
            let message = format!("{JACO} exists already: change the domain in it");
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
    tell_next(context, &applied).await
}

/// Writes the missing `jaco.yaml`, with a trial domain where there is no other.
async fn begin(
    context: &Context,
    profiles: &[String],
    domain: Option<&str>,
) -> Result<(), Failure> {
    let manifests = files::read_for_init(&[])?;
    let mut starter = init::begin(context, &manifests, profiles, domain)?;
    if !starter.without_domain.is_empty() {
        let domain = match init::ask(&starter, "use one for trying it out")? {
            Some(domain) => domain,
            None => init::trial(context).await?,
        };
        starter = init::begin(context, &manifests, profiles, Some(&domain))?;
    }
    init::write(context, &starter)?;
    let note = format!("Wrote {JACO}: change it and run `jaco deploy` again at any time.");
    context.printer.note(&note);
    Ok(())
}

/// Where the deployment is, and what to type next.
async fn tell_next(context: &Context, applied: &AppliedRevision) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let name = applied.deployment.as_str();
    let request = messages::StatusRequest {
        deployment: name.to_owned(),
        service: String::new(),
        consistent: false,
    };
    let status: Status = with_retries(|| client.status(request.clone())).await?;
    for route in &status.routes {
        let scheme = if route.tls { "https" } else { "http" };
        let path = route.path.trim_end_matches('/');
        let url = format!("{scheme}://{}{path}/", route.domain);
        let mut missing = status.certs.iter().filter(|cert| cert.not_after.is_none());
        let later = if missing.any(|cert| cert.domain == route.domain) {
            " once it has a certificate, which `jaco cert list` shows"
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
