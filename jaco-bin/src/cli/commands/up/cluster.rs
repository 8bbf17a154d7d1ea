//! Which cluster the hosts of `up` go to, and their way there.

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use futures::future::join_all;
use jaco_core::context::{Claim, Remote};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::provision::{Facts, apart, unready};
use jaco_core::view::check::NetworkCheck;
use jaco_core::view::cluster::ClusterStatus;
use jaco_core::view::doctor::Finding;
use serde::Deserialize;

use super::steps::say;
use crate::cli::contexts::Contexts;
use crate::cli::ssh::Host;
use crate::cli::wiring::{Client, client, leads_somewhere, messages, with_retries};
use crate::cli::{Context, Failure};

/// The name of a cluster that the operator gave none.
const UNNAMED: &str = "jaco";
/// How long new members may take until they run containers and reach each other.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long nobody wonders what is missing.
const PATIENCE: Duration = Duration::from_secs(10);
/// Each look is a login.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A host that can become a node, or is one.
pub(super) struct CandidateHost<'a> {
    pub(super) host: &'a Host,
    pub(super) facts: &'a Facts,
    pub(super) is_member: bool,
}

/// Which cluster.
pub(super) enum Goal {
    /// That of a host that was named.
    Of(Host, String),
    /// The one that other commands talk to.
    Known(Box<Client>, String),
    New(String),
}

/// What a member gives to a host that joins.
#[derive(Deserialize)]
struct Invitation {
    peer: String,
    token: String,
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Of(_, name) | Self::Known(_, name) => write!(f, "join cluster \"{name}\""),
            Self::New(name) => write!(f, "become a node of the new cluster \"{name}\""),
        }
    }
}

impl Goal {
    /// Its name.
    pub(super) fn cluster(&self) -> &str {
        match self {
            Self::Of(_, name) | Self::Known(_, name) | Self::New(name) => name,
        }
    }

    pub(super) async fn choose(
        context: &Context,
        candidates: &[CandidateHost<'_>],
        name: Option<String>,
    ) -> Result<Self, Failure> {
        if let Some(member) = candidates.iter().find(|it| it.is_member) {
            let status = member.facts.status.as_ref();
            let own = status.and_then(|it| it.name.clone()).unwrap_or_default();
            if name.is_some_and(|name| name != own) {
                let host = member.host.name();
                let message = format!("{host} is a member of cluster \"{own}\" already");
                let error = Error::new(ErrorCode::ValidationFailed, message);
                return Err(error.with("field", "--name").into());
            }
            return Ok(Self::Of(member.host.clone(), own));
        }
        if name.is_none() && leads_somewhere(&context.global) {
            let known = async {
                let client = client(&context.global)?;
                let read = messages::ReadRequest { consistent: false };
                let status: ClusterStatus = with_retries(|| client.cluster_status(read)).await?;
                Ok::<_, Failure>((client, status))
            };
            let (client, status) = known.await.inspect_err(|_| {
                let hint = "The hosts would join the cluster that other commands talk to. To \
                            create another one, add --name.";
                context.printer.note(hint);
            })?;
            if status.initialized {
                return Ok(Self::Known(
                    Box::new(client),
                    status.name.unwrap_or_default(),
                ));
            }
        }
        Ok(Self::New(name.unwrap_or_else(|| UNNAMED.to_owned())))
    }

    /// Makes all of them members, and waits until they work together.
    pub(super) async fn reach(
        &self,
        context: &Context,
        candidates: &[CandidateHost<'_>],
        takes_public: bool,
    ) -> Result<ClusterStatus, Vec<Finding>> {
        let mut member = match self {
            Self::Of(host, _) => Some(host),
            Self::Known(..) | Self::New(_) => None,
        };
        for candidate in candidates.iter().filter(|it| !it.is_member) {
            let host = candidate.host;
            let address = candidate.facts.address(takes_public).ok().flatten();
            let joined = match (member, self) {
                (Some(member), _) => join(host, invite(member, address).await).await,
                (None, Self::Known(client, _)) => {
                    join(host, invite_with(client, host, address).await).await
                }
                (None, Self::Of(_, name) | Self::New(name)) => {
                    let init = ["jaco_json", "cluster", "init", "--name", name];
                    host.run(&init, &[]).await.map(drop)
                }
            };
            joined.map_err(|finding| vec![finding])?;
            say(context, host, "joined the cluster");
            member = member.or(Some(host));
        }
        let names = candidates.iter().map(|it| it.facts.hostname.as_str());
        wait(context, candidates[0].host, &names.collect()).await
    }
}

async fn invite(member: &Host, address: Option<String>) -> Result<Invitation, Finding> {
    let mut words = vec!["node", "issue-join-token"];
    words.extend(address.iter().flat_map(|address| ["--san", address]));
    member.jaco(&words).await
}

async fn invite_with(
    client: &Client,
    host: &Host,
    address: Option<String>,
) -> Result<Invitation, Finding> {
    let request = messages::IssueJoinTokenRequest {
        node_name: String::new(),
        sans: address.into_iter().collect(),
        ttl_seconds: 3_600,
    };
    let answer = with_retries(|| client.issue_join_token(request.clone())).await;
    let answer = answer.map_err(|failure| {
        let problem = format!("the cluster gave no join token: {failure}");
        Finding::on(
            host.name(),
            problem,
            "correct that, then run the same command again",
        )
    })?;
    let (peer, token) = (answer.peer, answer.token);
    Ok(Invitation { peer, token })
}

async fn join(host: &Host, invitation: Result<Invitation, Finding>) -> Result<(), Finding> {
    let Invitation { peer, token } = invitation?;
    let input = format!("{token}\n");
    host.run(&["join", &peer], input.as_bytes()).await.map(drop)
}

/// Waits until the named nodes run containers and reach the others.
pub(super) async fn wait(
    context: &Context,
    member: &Host,
    names: &BTreeSet<&str>,
) -> Result<ClusterStatus, Vec<Finding>> {
    context.printer.note("Waiting until the nodes are ready");
    let begin = Instant::now();
    let mut told = Vec::new();
    loop {
        let missing = match look(member, names).await {
            Ok((status, missing)) if missing.is_empty() => return Ok(status),
            Ok((_, missing)) => missing,
            Err(finding) => vec![finding],
        };
        if begin.elapsed() > READY_TIMEOUT {
            return Err(missing);
        }
        if begin.elapsed() > PATIENCE && told != missing {
            for finding in &missing {
                let node = finding.node.as_ref().map_or("", |node| node.as_str());
                context
                    .printer
                    .note(&format!("{node}: {}", finding.problem));
            }
            told = missing;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The cluster, and what these nodes lack.
async fn look(
    member: &Host,
    names: &BTreeSet<&str>,
) -> Result<(ClusterStatus, Vec<Finding>), Finding> {
    let status: ClusterStatus = member.jaco(&["cluster", "status"]).await?;
    let mut missing = unready(&status, names);
    if missing.is_empty() {
        let checked: NetworkCheck = member.read(&["check"]).await?;
        missing = apart(&checked, names);
    }
    Ok((status, missing))
}

/// Has commands on this machine reach the cluster from now on, through any of these hosts.
pub(super) async fn leave_context(
    context: &Context,
    hosts: &[Host],
    status: &ClusterStatus,
) -> Result<(), Failure> {
    let was_default = is_default(context, status).await;
    let contexts = Contexts::of_user();
    let urls: Vec<String> = hosts.iter().map(|host| host.url().to_owned()).collect();
    let saved = saved(&contexts, &urls, status).await?;
    if saved.is_none() && was_default {
        return Ok(());
    }
    for admitted in join_all(hosts.iter().map(|host| host.run(&["admit"], &[]))).await {
        if let Err(finding) = admitted {
            context.printer.note(&finding.problem);
        }
    }
    let name = match saved {
        Some((name, others)) => {
            contexts.write(&name, &Remote::Ssh([urls, others].concat()))?;
            name
        }
        None => {
            let name = status.name.as_deref().unwrap_or(UNNAMED);
            let line = urls.join(",");
            if contexts.add(name, &Remote::Ssh(urls)).is_err() {
                context.printer.note(&format!(
                    "\nTo reach this cluster from here, save it under a free name:\n  \
                     jaco context add {line} --name <name>"
                ));
                return Ok(());
            }
            name.to_owned()
        }
    };
    if was_default {
        return Ok(());
    }
    let line = if is_default(context, status).await {
        "\n`jaco` on this machine now talks to this cluster.".to_owned()
    } else {
        format!("\nTo talk to this cluster from here: jaco --context {name} <command>")
    };
    context.printer.note(&line);
    Ok(())
}

/// The context that leads to this cluster through `ssh`, with its other hosts.
async fn saved(
    contexts: &Contexts,
    urls: &[String],
    status: &ClusterStatus,
) -> Result<Option<(String, Vec<String>)>, Failure> {
    for row in contexts.list()?.contexts {
        let Some(others) = row.other_hosts(urls) else {
            continue;
        };
        let is_node = join_all(others.iter().map(|url| leads_to(url, status))).await;
        match row.claim(urls, &is_node) {
            Claim::SameCluster => return Ok(Some((row.name, others))),
            Claim::HostsLeft => contexts.write(&row.name, &Remote::Ssh(others))?,
            Claim::Unrelated => {}
        }
    }
    Ok(None)
}

/// Whether a host is a node of this cluster; unknown if it does not answer.
async fn leads_to(url: &str, cluster: &ClusterStatus) -> Option<bool> {
    let told: Result<ClusterStatus, _> = Host::new(url).jaco(&["cluster", "status"]).await;
    Some(told.ok()?.cluster_id == cluster.cluster_id)
}

/// Whether a command that names no cluster talks to this one.
async fn is_default(context: &Context, status: &ClusterStatus) -> bool {
    let Ok(client) = client(&context.global) else {
        return false;
    };
    let read = messages::ReadRequest { consistent: false };
    let told: Result<ClusterStatus, _> = client.cluster_status(read).await;
    told.is_ok_and(|told| told.cluster_id == status.cluster_id)
}
