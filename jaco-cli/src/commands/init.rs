//! `jaco init`: generates a `jaco.yaml` for a compose file.

use std::fs::OpenOptions;
use std::io::{self, IsTerminal, Write};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use jaco_client::project::{self, JACO, Manifests};
use jaco_client::{GetQuery, messages};
use jaco_core::context::addresses;
use jaco_core::deployments::losses::{check_generated_settings, check_new_project};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::health::view::cluster::ClusterStatus;
use jaco_core::manifest::bundle::AcceptedLosses;
use jaco_core::manifest::{
    DomainChoice, Starter, StarterSecret, is_private, trial_address, trial_domain,
};
use jaco_core::notice::Notice;
use serde_json::json;
use tokio::time::timeout;

use super::history;
use super::target::find_deployment;
use crate::args::{self, Init};
use crate::connection::{client, with_retries};
use crate::{Context, Failure, diagnostics, exit, git};

/// Maximum time for which `jaco init` waits for a cluster.
const NAME_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn run(context: &Context, args: &Init) -> Result<(), Failure> {
    let path = Path::new(JACO);
    if path.exists() {
        let message = format!("{JACO} already exists; `jaco init` does not overwrite it");
        return Err(Error::new(ErrorCode::ValidationFailed, message).into());
    }

    let mut manifests = project::read_for_init(&args.files.compose)?;
    let profiles = &args.files.profiles;
    let mut starter = generate(context, &manifests, profiles, args.domain.as_deref())?;
    if !starter.without_domain.is_empty() {
        let domain = if args.is_trial {
            Some(choose_trial_domain(context).await?)
        } else {
            prompt_domain(&starter, "leave it empty for now")?
        };
        if domain.is_some() {
            starter = generate(context, &manifests, profiles, domain.as_deref())?;
        }
    }

    // This command also works without a cluster. The deploy then compares the services and domains.
    let accepted = AcceptedLosses {
        subjects: args.accept_loss.iter().cloned().collect(),
        data: false,
    };
    manifests.set_jaco_text(starter.text.clone());
    let checked = check_name(context, &manifests, &accepted);
    if let Ok(Err(Failure::Error(error))) = timeout(NAME_CHECK_TIMEOUT, checked).await
        && error.code == ErrorCode::LossNotAccepted
    {
        return Err(error.into());
    }

    write(context, &starter)?;
    report_unused_domain(context, &starter, args.domain.as_deref());

    let secrets = starter
        .secrets
        .iter()
        .map(|secret| json!({"name": secret.name, "command": secret.command}));
    let answer = json!({
        "file": JACO,
        "without_domain": starter.without_domain,
        "withheld_routes": starter.withheld_routes,
        "secrets": secrets.collect::<Vec<_>>(),
    });
    context.printer.document(&answer, |_| {
        let next = if !starter.without_domain.is_empty() {
            "Add your domain to it, then run `jaco validate`."
        } else if args.files.compose.is_empty() {
            "Next: `jaco validate`, then `jaco deploy`."
        } else {
            "Next: `jaco validate`, then `jaco deploy`, with the same --compose."
        };
        format!("Wrote {JACO}. {next}\n")
    })
}

/// Keeps a new project from replacing another whose folder has the same name.
pub(super) async fn check_name(
    context: &Context,
    manifests: &Manifests,
    accepted: &AcceptedLosses,
) -> Result<(), Failure> {
    let name = manifests.deployment().map_err(Failure::Manifests)?;
    let Some(existing) = history::find(context, &name).await? else {
        return Ok(());
    };

    let own = git::commit(&manifests.directory()).await?;
    let deployment = &name.as_str().into();
    check_new_project(
        deployment,
        existing.current_commit(),
        own.as_ref(),
        accepted,
    )?;

    // Accepting the replacement of another project includes its settings.
    if !accepted.subjects.contains(&name)
        && let Some(running) = find_deployment(context, &name).await?
        && let Some(generated) = manifests.text(JACO)
    {
        check_generated_settings(deployment, &running.jaco, &generated, accepted)?;
    }
    Ok(())
}

/// Generates the content of `jaco.yaml`, using `domain` where the compose file specifies none.
pub(super) fn generate(
    context: &Context,
    manifests: &Manifests,
    profiles: &[String],
    domain: Option<&str>,
) -> Result<Starter, Failure> {
    let starter = manifests.starter(profiles, domain);
    starter.map_err(|report| diagnostics::refused(context, manifests, report))
}

/// Prints a notice if the value of `--domain` did not result in a route.
fn report_unused_domain(context: &Context, starter: &Starter, text: Option<&str>) {
    let Some(domain) = text.and_then(DomainChoice::parse).map(DomainChoice::domain) else {
        return;
    };

    // With a service and a port, the route is in the file, and states why it is commented out.
    if text == Some(domain) && !starter.routes(domain) {
        context.printer.notice(&Notice::RouteUnknown {
            domain: domain.to_string(),
        });
    }
}

/// Prompts for the domain on a terminal. `otherwise` describes the effect of an empty answer.
pub(super) fn prompt_domain(starter: &Starter, otherwise: &str) -> Result<Option<String>, Failure> {
    if !io::stdin().is_terminal() {
        return Ok(None);
    }

    let services = starter.without_domain.join(", ");
    eprint!("Domain for {services} (press Enter to {otherwise}): ");
    let mut domain = String::new();
    let read = io::stdin().read_line(&mut domain);
    read.map_err(|error| exit::file("read", Path::new("-"), &error))?;

    let domain = Some(domain.trim()).filter(|domain| !domain.is_empty());
    let checked = domain.map(args::domain).transpose();
    Ok(checked.map_err(|error| Error::new(ErrorCode::ValidationFailed, error.to_string()))?)
}

/// Returns the public address of a node, or else a trial domain, which resolves to a node without
/// DNS setup.
pub(super) async fn choose_trial_domain(context: &Context) -> Result<String, Failure> {
    let client = client(&context.global)?;
    let read = messages::ReadRequest { consistent: false };
    let status: ClusterStatus = with_retries(|| client.status_of_member(read)).await?;
    let hosts = addresses(&status)
        .into_iter()
        .filter_map(|address| Some(address.rsplit_once(':')?.0.to_owned()));
    let known: Vec<IpAddr> = hosts
        .filter_map(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().ok())
        .collect();

    let routed = with_retries(|| client.get_routes(GetQuery::default())).await?;
    if let Some(address) = trial_address(&known, routed.routes.iter().map(|route| &route.domain)) {
        return Ok(address.to_string());
    }

    let public = known.iter().find(|address| !is_private(**address));
    let address = *public.or(known.first()).ok_or_else(|| {
        let message = "no node has an IP address that a trial domain could use: pass --domain";
        Error::new(ErrorCode::ValidationFailed, message).with("field", "--domain")
    })?;
    if is_private(address) {
        let note = format!(
            "{address} is a private address: the domain is reachable only from that network"
        );
        context.printer.note(&note);
    }
    Ok(trial_domain(&project::default_deployment_name(), address))
}

pub(super) fn write(context: &Context, starter: &Starter) -> Result<(), Failure> {
    for reason in &starter.withheld_routes {
        context.printer.notice(&Notice::RouteWithheld {
            reason: reason.clone(),
        });
    }
    for StarterSecret { name, command } in &starter.secrets {
        context.printer.notice(&Notice::LoginSecretNeeded {
            name: name.to_string(),
            command: command.to_string(),
        });
    }

    let path = Path::new(JACO);
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    let written = file.and_then(|mut file| file.write_all(starter.text.as_bytes()));
    written.map_err(|error| exit::file("write", path, &error))
}
