//! `jaco token`: issues, revokes and lists operator tokens.

use jaco_client::{Client, messages};
use jaco_core::access::TokenScope;
use jaco_core::error::Error;
use jaco_core::health::view::cluster::TokenList;
use jaco_core::time::Timestamp;
use serde_json::json;

use super::target::local_deployment;
use super::waiting::{read, require_all_nodes};
use crate::args::{IssueToken, TokenCommand};
use crate::connection::{client, with_retries};
use crate::printer::{row, table};
use crate::{Context, Failure, go_output};

pub(crate) async fn run(context: &Context, command: TokenCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    match command {
        TokenCommand::Issue { name, mut token } => {
            token.holder = token.holder.or(name);
            let answer = issue(context, &client, token).await?;
            let document = json!({"name": answer.name, "token": answer.token});
            let name = &answer.name;
            let token = &answer.token;
            let go = format!("Token for {name} (save this; not recoverable): {token}\n");
            let text = go_output::either(format!("{token}\n"), go);
            context.printer.document(&document, |_| text)?;
            context
                .printer
                .note("Save the token: it will not be shown again.");
            Ok(())
        }
        TokenCommand::Revoke { name, force } => {
            let request = messages::RevokeTokenRequest {
                name: name.clone(),
                force,
            };
            // A token that revokes itself cannot read afterwards.
            let report = read(context, "").await?;
            let answer = with_retries(|| client.revoke_token(request.clone())).await?;

            context
                .printer
                .document(&answer, |_| format!("Revoked {name}\n"))?;
            require_all_nodes(&report)
        }
        TokenCommand::List => {
            let consistent = context.global.consistent;
            let list: TokenList =
                with_retries(|| client.tokens(messages::ReadRequest { consistent })).await?;
            context.printer.document(&list, render)
        }
    }
}

/// Issues a token with the requested rights. A new name without a scope gets the deployment of the
/// current folder.
pub(super) async fn issue(
    context: &Context,
    client: &Client,
    args: IssueToken,
) -> Result<messages::IssueTokenAnswer, Failure> {
    for name in &args.deployments {
        if !matches!(name.as_str().into(), TokenScope::Deployment(_)) {
            let message = format!("\"{name}\" is not a deployment; use --previews-of or --domain");
            return Err(Error::invalid("deployment", message).into());
        }
    }

    let domains = args
        .domains
        .iter()
        .map(|domain| TokenScope::Domain(domain.clone()).to_string());
    let previews = args
        .previews_of
        .iter()
        .map(|parent| TokenScope::PreviewsOf(parent.as_str().into()).to_string());
    let mut request = messages::IssueTokenRequest {
        name: args.holder.unwrap_or_default(),
        allow_privileged: args.allow_privileged,
        role: args.role.unwrap_or_default(),
        all_deployments: args.all,
        deployments: args
            .deployments
            .into_iter()
            .chain(previews)
            .chain(domains)
            .collect(),
        allow_host: args.allow_host,
        ttl_seconds: args.ttl,
    };
    let answer = with_retries(|| client.issue_token(request.clone())).await;

    let lacks_scope = matches!(&answer, Err(Failure::Error(error))
        if error.details.get("field").is_some_and(|field| field == "deployment"));
    if lacks_scope
        && request.deployments.is_empty()
        && let Some(local) = local_deployment(context)?
    {
        context
            .printer
            .note(&format!("The token covers only {local}."));
        request.deployments = vec![local];
        return with_retries(|| client.issue_token(request.clone())).await;
    }
    answer
}

fn render(list: &TokenList) -> String {
    let time = |at: Option<Timestamp>| at.map_or("-".to_owned(), |at| at.to_string());
    let rows = list.tokens.iter().map(|token| {
        let rights = &token.rights;
        let scopes: Vec<String> = rights
            .scopes()
            .map(|scope| match scope {
                TokenScope::PreviewsOf(parent) => format!("previews of {parent}"),
                other => other.to_string(),
            })
            .collect();
        let names = scopes.iter().map(String::as_str).collect();
        let flags = [
            (rights.allow_host, "host"),
            (rights.allow_privileged, "privileged"),
        ];
        let extra: Vec<&str> = flags
            .iter()
            .filter(|(has, _)| *has)
            .map(|(_, name)| *name)
            .chain(token.domains.iter().map(String::as_str))
            .collect();

        let or = |words: Vec<&str>, none: &str| {
            if words.is_empty() {
                none.to_owned()
            } else {
                words.join(",")
            }
        };
        row![
            token.name,
            rights.role,
            or(names, "all"),
            or(extra, "-"),
            token.issued_at,
            time(token.expires_at),
            time(token.revoked_at)
        ]
    });

    table(
        &[
            "NAME",
            "ROLE",
            "DEPLOYMENTS",
            "ALLOWS",
            "ISSUED",
            "EXPIRES",
            "REVOKED",
        ],
        rows,
    )
}
