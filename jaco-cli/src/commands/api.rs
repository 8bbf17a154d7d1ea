//! `jaco api`: serves the API on a public domain. `jaco console --link` leads to its console.

use jaco_client::messages;
use jaco_core::access::oidc::CALLBACK_PATH;
use jaco_core::ingress::view::exposure::ExposureStatus;

use crate::args::{ApiCommand, ConsoleArgs, ExposeArgs};
use crate::connection::{client, with_retries};
use crate::input::read_secret;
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
            let request = request(*args)?;
            let status = with_retries(|| client.expose_api(request.clone())).await?;
            context
                .printer
                .note("The domain works once it has a certificate; see `jaco cert list`.");
            status
        }
    };
    context.printer.document(&status, render)
}

fn request(args: ExposeArgs) -> Result<messages::ExposeRequest, Failure> {
    let client_secret = if args.client_secret {
        read_secret("Client secret: ")?.trim().to_owned()
    } else {
        String::new()
    };

    Ok(messages::ExposeRequest {
        domain: args.domain,
        allow: args.allow,
        console: args.console,
        sign_on: args.sso.map(|url| messages::SignOn {
            url,
            login_url: args.sso_login,
            user_header: args.user_header,
            groups_header: args.groups_header,
            groups: grants(&args.groups),
        }),
        provider: args.oidc.map(|issuer| messages::OidcProvider {
            issuer,
            client_id: args.client_id.unwrap_or_default(),
            client_secret,
            groups_claim: args.groups_claim,
            session_seconds: args.session,
            groups: grants(&args.groups),
            people: grants(&args.people),
        }),
    })
}

fn grants(entries: &[String]) -> Vec<messages::GroupToken> {
    let grant = |entry: &String| {
        let (group, token) = entry.rsplit_once('=').unwrap_or((entry, ""));
        messages::GroupToken {
            group: group.to_owned(),
            token: token.to_owned(),
        }
    };
    entries.iter().map(grant).collect()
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
    if let Some(provider) = &exposure.provider {
        let (issuer, domain) = (&provider.issuer, &exposure.domain);
        text += &format!("Provider: {issuer}\nRedirect URI: https://{domain}{CALLBACK_PATH}\n");
        for (who, token) in provider.people.iter().chain(&provider.groups) {
            text += &format!("  {who} has the rights of {token}\n");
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
