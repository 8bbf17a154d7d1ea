//! Chooses the cluster for the hosts of `jaco cluster up` and joins them to it.

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use futures::future::join_all;
use jaco_client::{Client, Contexts, messages};
use jaco_core::context::{Claim, Remote};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::health::doctor::Finding;
use jaco_core::health::view::cluster::ClusterStatus;
use jaco_core::network::view::check::NetworkCheck;
use jaco_core::provision::{Facts, not_ready, unreachable_peers};
use serde::Deserialize;

use super::steps::print_step;
use crate::connection::{client, has_target, with_retries};
use crate::ssh::Host;
use crate::{Context, Failure};

/// Default name of a new cluster.
const UNNAMED: &str = "jaco";
/// Maximum time to wait until new members can run containers and reach each other.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// Time to wait silently before reporting which nodes are not ready.
const REPORT_PROGRESS_AFTER: Duration = Duration::from_secs(10);
/// Interval between polls. Each poll is an SSH login.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A host that is already a node or can become one.
pub(super) struct CandidateHost<'a> {
    pub(super) host: &'a Host,
    pub(super) facts: &'a Facts,
    pub(super) is_member: bool,
}

/// The cluster that the hosts join.
pub(super) enum TargetCluster {
    /// The cluster that one of the listed hosts already belongs to.
    OfHost(Host, String),
    /// The cluster that other commands connect to.
    Current(Box<Client>, String),
    New(String),
}

/// The peer address and token that a host needs to join.
#[derive(Deserialize)]
struct Invitation {
    peer: String,
    token: String,
}

impl fmt::Display for TargetCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OfHost(_, name) | Self::Current(_, name) => write!(f, "join cluster \"{name}\""),
            Self::New(name) => write!(f, "become a node of the new cluster \"{name}\""),
        }
    }
}

impl TargetCluster {
    /// Returns the name of the cluster.
    pub(super) fn cluster(&self) -> &str {
        match self {
            Self::OfHost(_, name) | Self::Current(_, name) | Self::New(name) => name,
        }
    }

    pub(super) async fn choose(
        context: &Context,
        candidates: &[CandidateHost<'_>],
        name: Option<String>,
    ) -> Result<Self, Failure> {
        if let Some(member) = candidates.iter().find(|candidate| candidate.is_member) {
            let status = member.facts.status.as_ref();
            let own = status
                .and_then(|status| status.name.clone())
                .unwrap_or_default();
            if name.is_some_and(|name| name != own) {
                let host = member.host.name();
                let message = format!("{host} is already a member of cluster \"{own}\"");
                let error = Error::new(ErrorCode::ValidationFailed, message);
                return Err(error.with("field", "--name").into());
            }
            return Ok(Self::OfHost(member.host.clone(), own));
        }

        if name.is_none() && has_target(&context.global) {
            let known = async {
                let client = client(&context.global)?;
                let read = messages::ReadRequest { consistent: false };
                let status: ClusterStatus = with_retries(|| client.status_of_member(read)).await?;
                Ok::<_, Failure>((client, status))
            };
            let (client, status) = known.await.inspect_err(|_| {
                let hint = "The hosts would join the cluster that `jaco` currently connects to. \
                    To create a new cluster, pass --name.";
                context.printer.note(hint);
            })?;
            if status.initialized {
                return Ok(Self::Current(
                    Box::new(client),
                    status.name.unwrap_or_default(),
                ));
            }
        }

        Ok(Self::New(name.unwrap_or_else(|| UNNAMED.to_owned())))
    }

    /// Joins all candidates to the cluster and waits until they are ready.
    pub(super) async fn join_hosts(
        &self,
        context: &Context,
        candidates: &[CandidateHost<'_>],
        allows_public: bool,
    ) -> Result<ClusterStatus, Vec<Finding>> {
        let mut member = match self {
            Self::OfHost(host, _) => Some(host),
            Self::Current(..) | Self::New(_) => None,
        };

        for candidate in candidates.iter().filter(|candidate| !candidate.is_member) {
            let host = candidate.host;
            let address = candidate.facts.address(allows_public).ok().flatten();
            let joined = match (member, self) {
                (Some(member), _) => join(host, invite(member, address).await).await,
                (None, Self::Current(client, _)) => {
                    join(host, invite_with(client, host, address).await).await
                }
                (None, Self::OfHost(_, name) | Self::New(name)) => {
                    let init = ["jaco_json", "cluster", "init", "--name", name];
                    host.run(&init, &[]).await.map(drop)
                }
            };
            joined.map_err(|finding| vec![finding])?;
            print_step(context, host, "joined the cluster");
            member = member.or(Some(host));
        }

        let names = candidates
            .iter()
            .map(|candidate| candidate.facts.hostname.as_str());
        wait(context, candidates[0].host, &names.collect()).await
    }
}

async fn invite(member: &Host, address: Option<String>) -> Result<Invitation, Finding> {
    let mut arguments = vec!["node", "issue-join-token"];
    arguments.extend(address.iter().flat_map(|address| ["--san", address]));
    member.jaco(&arguments).await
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
    let answer = with_retries(|| client.issue_join_token(request.clone()))
        .await
        .map_err(|failure| {
            let problem = format!("could not get a join token: {failure}");
            Finding::on(
                host.name(),
                problem,
                "fix the cause, then run the same command again",
            )
        })?;

    Ok(Invitation {
        peer: answer.peer,
        token: answer.token,
    })
}

async fn join(host: &Host, invitation: Result<Invitation, Finding>) -> Result<(), Finding> {
    let Invitation { peer, token } = invitation?;
    let input = format!("{token}\n");
    host.run(&["join", &peer], input.as_bytes()).await.map(drop)
}

/// Waits until the nodes in `names` can run containers and reach the other nodes.
pub(super) async fn wait(
    context: &Context,
    member: &Host,
    names: &BTreeSet<&str>,
) -> Result<ClusterStatus, Vec<Finding>> {
    context
        .printer
        .note("Waiting for the nodes to become ready");

    let begin = Instant::now();
    let mut reported = Vec::new();
    loop {
        let missing = match check_readiness(member, names).await {
            Ok((status, missing)) if missing.is_empty() => return Ok(status),
            Ok((_, missing)) => missing,
            Err(finding) => vec![finding],
        };

        if begin.elapsed() > READY_TIMEOUT {
            return Err(missing);
        }
        if begin.elapsed() > REPORT_PROGRESS_AFTER && reported != missing {
            for finding in &missing {
                let node = finding.node.as_ref().map_or("", |node| node.as_str());
                context
                    .printer
                    .note(&format!("{node}: {}", finding.problem));
            }
            reported = missing;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the cluster status and the reasons why nodes in `names` are not ready.
async fn check_readiness(
    member: &Host,
    names: &BTreeSet<&str>,
) -> Result<(ClusterStatus, Vec<Finding>), Finding> {
    let status: ClusterStatus = member.jaco(&["cluster", "status"]).await?;
    let mut missing = not_ready(&status, names);
    if missing.is_empty() {
        let checked: NetworkCheck = member.read(&["check"]).await?;
        missing = unreachable_peers(&checked, names);
    }
    Ok((status, missing))
}

/// Saves a context, so that commands on this machine can reach the cluster through any of `hosts`.
pub(super) async fn save_context(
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
                    "\nTo reach this cluster from this machine, save it under an unused name:\n  \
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
        "\n`jaco` on this machine now connects to this cluster.".to_owned()
    } else {
        format!("\nTo use this cluster from this machine: jaco --context {name} <command>")
    };
    context.printer.note(&line);
    Ok(())
}

/// Finds the SSH context of this cluster, and returns its name and its hosts other than `urls`.
async fn saved(
    contexts: &Contexts,
    urls: &[String],
    status: &ClusterStatus,
) -> Result<Option<(String, Vec<String>)>, Failure> {
    for row in contexts.list()?.contexts {
        let Some(others) = row.other_hosts(urls) else {
            continue;
        };
        let is_node = join_all(others.iter().map(|url| belongs_to(url, status))).await;
        match row.claim(urls, &is_node) {
            Claim::SameCluster => return Ok(Some((row.name, others))),
            Claim::HostsLeft => contexts.write(&row.name, &Remote::Ssh(others))?,
            Claim::Unrelated => {}
        }
    }
    Ok(None)
}

/// Returns true if the host is a node of `cluster`, or `None` if it does not respond.
async fn belongs_to(url: &str, cluster: &ClusterStatus) -> Option<bool> {
    let reported: Result<ClusterStatus, _> = Host::new(url).jaco(&["cluster", "status"]).await;
    Some(reported.ok()?.cluster_id == cluster.cluster_id)
}

/// Returns true if commands connect to this cluster by default.
async fn is_default(context: &Context, status: &ClusterStatus) -> bool {
    let Ok(client) = client(&context.global) else {
        return false;
    };
    let read = messages::ReadRequest { consistent: false };
    let reported: Result<ClusterStatus, _> = client.status_of_member(read).await;
    reported.is_ok_and(|reported| reported.cluster_id == status.cluster_id)
}
