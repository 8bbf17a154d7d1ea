//! `jaco login`: signs in at the cluster's OpenID Connect provider, and stores the session as a
//! context.

use std::convert::Infallible;
use std::net::Ipv4Addr;

use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use jaco_client::files::read_ca;
use jaco_client::system::SystemIds;
use jaco_client::transport::sign_in::{self, CodeRedemption};
use jaco_client::{Contexts, messages};
use jaco_core::access::oidc::{START_PATH, SignInAttempt};
use jaco_core::context::{DomainAccess, Remote, is_server};
use jaco_core::error::Error;
use jaco_core::ports::Ids;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::console::sign_in::{ATTEMPT_TTL, ProviderReply};
use crate::args::LoginArgs;
use crate::connection::{connect, with_retries};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, args: LoginArgs) -> Result<(), Failure> {
    let contexts = Contexts::of_user();
    let (name, mut access) = target(context, &contexts, &args)?;
    let (host, ca) = (access.host.clone(), access.ca_cert.clone());
    sign_in::check(&host, ca.as_deref()).await?;

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.port.unwrap_or_default())).await;
    let listener = listener.map_err(|error| {
        Error::invalid(
            "port",
            format!("cannot listen: {error}; choose another --port"),
        )
    })?;
    let port = listener.local_addr().map_err(Error::internal)?.port();

    let secret = SystemIds.secret();
    let state = SignInAttempt::new(&secret, Some(port)).state();
    eprintln!("Open this address in a browser on this machine:");
    eprintln!("https://{host}{START_PATH}?state={state}");

    let reply = tokio::time::timeout(ATTEMPT_TTL, await_reply(listener, state)).await;
    let reply = reply.map_err(|_| Failure::NotConverged("no browser has signed in".to_owned()))?;
    let code = reply.code()?;
    let token = sign_in::redeem(&host, ca.as_deref(), &CodeRedemption { code, secret }).await?;

    access.token = token.into();
    let remote = Remote::Exposed(access);
    let client = connect(&remote)?;
    let own = with_retries(|| client.own_rights(messages::Empty {})).await?;
    contexts.write(&name, &remote)?;
    contexts.set_current(&name)?;

    context.printer.document(&own, |own| {
        let role = own.rights.role;
        format!(
            "Signed in as {}, with the role {role}. The context is now {name}.\n",
            own.name
        )
    })
}

/// Returns the name of the context, and its settings without a token.
fn target(
    context: &Context,
    contexts: &Contexts,
    args: &LoginArgs,
) -> Result<(String, DomainAccess), Error> {
    let host = args.domain.as_deref();
    let host = host.map(|host| host.trim_start_matches("https://").trim_end_matches('/'));
    if host.is_some_and(|host| !is_server(host)) {
        return Err(Error::invalid(
            "domain",
            "the domain must look like ops.example.com",
        ));
    }

    let unnamed = || {
        Error::invalid(
            "domain",
            "name the console's domain: jaco login ops.example.com",
        )
    };
    let name = (args.name.clone())
        .or_else(|| host.map(|host| host.replace(':', "-")))
        .or_else(|| contexts.current())
        .ok_or_else(unnamed)?;

    let is_known = contexts.list()?.contexts.iter().any(|row| row.name == name);
    let mut access = match (is_known.then(|| contexts.read(&name)).transpose()?, host) {
        (Some(Remote::Exposed(known)), _) if host.is_none_or(|host| host == known.host) => known,
        (_, None) => return Err(unnamed()),
        (Some(_), Some(_)) => {
            let message = format!("context \"{name}\" already exists; choose another --name");
            return Err(Error::invalid("name", message));
        }
        (None, Some(host)) => DomainAccess {
            host: host.to_owned(),
            ca_cert: None,
            token: Default::default(),
        },
    };

    if let Some(path) = &context.global.ca_cert {
        access.ca_cert = Some(read_ca(path)?);
    }
    Ok((name, access))
}

/// Waits for the browser that returns with `state`. Other programs can reach the port too.
async fn await_reply(listener: TcpListener, state: String) -> ProviderReply {
    let (sender, mut replies) = mpsc::unbounded_channel();

    loop {
        let stream = tokio::select! {
            Some(reply) = replies.recv() => return reply,
            Ok((stream, _)) = listener.accept() => stream,
        };
        let (sender, state) = (sender.clone(), state.clone());

        tokio::spawn(async move {
            let found = parking_lot::Mutex::new(None);
            let answer = service_fn(|request: Request<Incoming>| {
                let reply = Some(ProviderReply::of(request.uri())).filter(|own| own.state == state);
                let text = match reply {
                    Some(_) => "Return to the terminal to see the result.",
                    None => "This is not the sign-in that `jaco login` waits for.",
                };
                *found.lock() = reply;
                async move { Ok::<_, Infallible>(Response::new(text.to_owned())) }
            });

            // The program may exit after the reply, so the browser gets its page first.
            let mut server = Builder::new();
            drop(
                server
                    .keep_alive(false)
                    .serve_connection(TokioIo::new(stream), answer)
                    .await,
            );
            drop(found.into_inner().map(|reply| sender.send(reply)));
        });
    }
}
