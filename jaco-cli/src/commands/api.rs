//! `jaco api`: serves the API on a public domain. `jaco console --link` leads to its console.

use jaco_client::messages;
use jaco_core::ingress::view::exposure::ExposureStatus;

use crate::args::{ApiCommand, ConsoleArgs, ExposeArgs};
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: ApiCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;

    let status = match command {
        ApiCommand::Status => {
            with_retries(|| client.exposure(messages::ReadRequest { consistent })).await?
        }
        ApiCommand::Hide => with_retries(|| client.hide_api(messages::Empty {})).await?,
        ApiCommand::Expose(args) => {
            let request = request(args);
            let status = with_retries(|| client.expose_api(request.clone())).await?;
            context
                .printer
                .note("The domain works once it has a certificate; see `jaco cert list`.");
            status
        }
    };
    context.printer.document(&status, render)
}

fn request(args: ExposeArgs) -> messages::ExposeRequest {
    let groups = args.groups.iter().map(|entry| {
        let (group, token) = entry.rsplit_once('=').unwrap_or((entry, ""));
        messages::GroupToken {
            group: group.to_owned(),
            token: token.to_owned(),
        }
    });

    messages::ExposeRequest {
        domain: args.domain,
        allow: args.allow,
        console: args.console,
        sign_on: args.sso.map(|url| messages::SignOn {
            url,
            login_url: args.sso_login,
            user_header: args.user_header,
            groups_header: args.groups_header,
            groups: groups.collect(),
        }),
    }
}

fn render(status: &ExposureStatus) -> String {
    let Some(exposure) = &status.exposure else {
        return "The API is not exposed.\n".to_owned();
    };
    let clients = match &exposure.allow[..] {
        [] => "any address".to_owned(),
        networks => networks.join(", "),
    };
    let console = if exposure.console { "shared" } else { "off" };

    let mut text = format!(
        "Server: https://{}\nClients: {clients}\nConsole: {console}\n",
        exposure.domain
    );
    if let Some(sign_on) = &exposure.sign_on {
        text += &format!("Single sign-on: {}\n", sign_on.url);
        for (group, token) in &sign_on.groups {
            text += &format!("  group {group} has the rights of {token}\n");
        }
    }
    text
}

pub(crate) async fn link(context: &Context, args: ConsoleArgs) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = messages::LinkRequest {
        person: args.person.unwrap_or_default(),
        read_only: args.read_only,
    };
    let link = with_retries(|| client.issue_link(request.clone())).await?;

    context
        .printer
        .document(&link, |link| format!("{}\n", link.url))?;
    context
        .printer
        .note(&format!("The link works once, until {}.", link.expires_at));
    Ok(())
}
