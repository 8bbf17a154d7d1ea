//! `jaco source`: makes deployments follow git branches.

use std::path::Path;
use std::time::{Duration, Instant};

use jaco_client::{Client, messages};
use jaco_core::cluster::sources::GitSource;
use jaco_core::deployments::sources::forge::WEBHOOK_PATH;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::source_commits::CommitState;
use jaco_core::deployments::view::sources::{SourceList, SourceRow, SourceState};
use jaco_core::error::Error;
use jaco_core::id::short_id;
use jaco_core::notice::Notice;
use jaco_core::status::verdict::ChangeState;

use super::follow::require_converged;
use super::source_commits::{self, named};
use super::target::deployment_or_local;
use super::waiting::known_revision;
use crate::args::{AddSource, ConnectForge, FollowedSource, SourceCommand};
use crate::connection::{client, with_retries};
use crate::input::{read_secret, read_text};
use crate::printer::{row, table, upper};
use crate::{Context, Failure, exit};

const DEFAULT_BRANCH: &str = "main";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(context: &Context, command: SourceCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;

    let list = match command {
        SourceCommand::List => {
            let request = messages::NameRequest {
                name: String::new(),
                consistent: context.global.consistent,
            };
            with_retries(|| client.sources(request.clone())).await?
        }
        SourceCommand::Add(args) => add(context, &client, &args).await?,
        SourceCommand::Commits { deployment } => {
            let deployment = deployment_or_local(context, deployment).await?;
            return source_commits::list(context, &client, &deployment).await;
        }
        SourceCommand::Logs { deployment, commit } => {
            let deployment = deployment_or_local(context, deployment).await?;
            return source_commits::logs(context, &client, deployment, commit).await;
        }
        SourceCommand::Plan { deployment } => {
            let deployment = deployment_or_local(context, deployment).await?;
            return source_commits::plan(context, &client, &deployment).await;
        }
        SourceCommand::Approve {
            deployment,
            waiting,
            commit,
            yes,
        } => {
            let followed = FollowedSource {
                deployment: deployment_or_local(context, deployment).await?,
                waiting,
            };
            source_commits::approve(context, &client, &followed.deployment, commit, yes).await?;
            require_applied(follow(context, &client, &followed, None).await?, &followed)?
        }
        SourceCommand::Sync {
            deployment,
            waiting,
        } => {
            let args = FollowedSource {
                deployment: deployment_or_local(context, deployment).await?,
                waiting,
            };
            with_retries(|| client.sync_source(named(&args.deployment))).await?;
            require_applied(follow(context, &client, &args, None).await?, &args)?
        }
        SourceCommand::Pause { deployment } => {
            let deployment = deployment_or_local(context, deployment).await?;
            with_retries(|| client.pause_source(named(&deployment))).await?
        }
        SourceCommand::Resume { deployment } => {
            let deployment = deployment_or_local(context, deployment).await?;
            with_retries(|| client.resume_source(named(&deployment))).await?
        }
        SourceCommand::Connect(args) => return connect(context, &client, args).await,
        SourceCommand::Disconnect { deployment } => {
            let deployment = deployment_or_local(context, deployment).await?;
            with_retries(|| client.disconnect_forge(named(&deployment))).await?
        }
        SourceCommand::Remove { deployment } => {
            let deployment = deployment_or_local(context, deployment).await?;
            let list = with_retries(|| client.remove_source(named(&deployment))).await?;
            return context
                .printer
                .document(&list, |_| format!("Removed the source of {deployment}\n"));
        }
    };

    for source in &list.sources {
        for notice in &source.notices {
            context
                .printer
                .notice(&notice.clone().about(&source.deployment));
        }
    }
    context.printer.document(&list, render)
}

/// Stores the settings, and succeeds only if the branch then runs.
async fn add(context: &Context, client: &Client, args: &AddSource) -> Result<SourceList, Failure> {
    let name = &args.followed.deployment;
    let mut before = with_retries(|| client.sources(named(name))).await?;
    let before = before.sources.pop();

    let request = request(args, before.as_ref()).await?;
    with_retries(|| client.add_source(request.clone())).await?;
    context.printer.note(&format!("Added the source of {name}"));

    let known = before.and_then(|row| row.revision);
    let list = follow(context, client, &args.followed, known).await?;
    match list
        .sources
        .first()
        .filter(|_| !args.followed.waiting.is_declined())
    {
        Some(SourceRow {
            state: SourceState::Paused,
            is_paused: true,
            ..
        }) => Err(Failure::NotConverged(format!(
            "the settings are stored, but no commit is deployed until `jaco source resume {name}`"
        ))),
        Some(SourceRow {
            state: SourceState::Differs | SourceState::Stuck | SourceState::Paused,
            detail,
            ..
        }) => Err(Failure::NotConverged(format!(
            "the settings are stored, but the branch does not run: {}; `jaco source sync {name}` \
             applies it",
            detail.as_deref().unwrap_or_default()
        ))),
        _ => Ok(list),
    }
}

/// Stores the forge's token, and prints the values of the webhook.
async fn connect(context: &Context, client: &Client, args: ConnectForge) -> Result<(), Failure> {
    let mut request = messages::ForgeRequest {
        deployment: deployment_or_local(context, args.deployment).await?,
        forge: args.forge,
        repository: args.repository.unwrap_or_default(),
        token: String::new(),
    };
    if !args.no_status {
        request.token = read_secret("Token for commit statuses: ")?
            .trim()
            .to_owned();
        if request.token.is_empty() {
            return Err(Error::invalid("token", "the token is empty; see --no-status").into());
        }
    }

    let setup = with_retries(|| client.connect_forge(request.clone())).await?;
    context.printer.document(&setup, |setup| {
        let path = format!("https://<domain>{WEBHOOK_PATH}{}", request.deployment);
        format!(
            "URL: {}\nSecret: {}\n",
            setup.url.as_ref().unwrap_or(&path),
            setup.secret
        )
    })?;

    context
        .printer
        .note("Add a webhook for pushes with these values. The secret is shown only once.");
    if setup.url.is_none() {
        context
            .printer
            .note("The forge can reach the cluster after `jaco api expose <domain>`.");
    }
    Ok(())
}

/// Fails if a pause, a stop or maintenance keeps the newest commit from running.
fn require_applied(list: SourceList, args: &FollowedSource) -> Result<SourceList, Failure> {
    let head = list.sources.first().and_then(|row| row.head.as_ref());

    match head.filter(|head| head.state == CommitState::Waiting && !args.waiting.is_declined()) {
        Some(head) => Err(Failure::NotConverged(format!(
            "the commit waits: {}",
            head.reason.as_deref().unwrap_or_default()
        ))),
        None => Ok(list),
    }
}

/// Prints a notice if the deployment's source is paused, as it is after a rollback.
pub(super) async fn note_pause(context: &Context, client: &Client, deployment: &str) {
    // The change is made, so a failure of this call must not fail the command.
    let list = client.sources(named(deployment)).await;

    if list.is_ok_and(|list| list.sources.iter().any(|row| row.is_paused)) {
        context.printer.notice(&Notice::SourcePaused {
            deployment: deployment.to_string(),
        });
    }
}

/// Builds the request. What is deployed stays as in `current` unless a flag changes it.
async fn request(
    args: &AddSource,
    current: Option<&SourceRow>,
) -> Result<messages::SourceRequest, Failure> {
    let mut credential = String::new();
    if let Some(path) = &args.key {
        credential = read_text(path)?;
        if !credential.contains("PRIVATE KEY") {
            return Err(
                Error::invalid("key", format!("{} is not a private key", path.display())).into(),
            );
        }
    } else if args.username.is_some() {
        credential = read_secret("Password or token: ")?;
    }

    let branch = args.branch.as_ref().or(current.map(|row| &row.branch));
    let path = args.path.as_ref().or(current.map(|row| &row.path));
    let environment = args
        .env
        .as_ref()
        .or(current.and_then(|row| row.environment.as_ref()));
    let builder = args
        .build_on
        .clone()
        .or_else(|| Some(current?.build_on.as_ref()?.to_string()));

    Ok(messages::SourceRequest {
        deployment: args.followed.deployment.clone(),
        url: args.url.clone(),
        branch: branch.map_or(DEFAULT_BRANCH, String::as_str).to_owned(),
        path: path.cloned().unwrap_or_default(),
        environment: environment.cloned().unwrap_or_default(),
        every_seconds: args.every,
        username: args.username.clone().unwrap_or_default(),
        credential: credential.trim_end().replace('\r', ""),
        host_keys: host_keys(&args.url, args.known_hosts.as_deref()).await?,
        allow_host: args.allow_host,
        build_on: builder.unwrap_or_default(),
        build_memory_bytes: args.build_memory,
        build_disk_bytes: args.build_disk,
        build_timeout_seconds: args.build_timeout,
    })
}

/// Returns the keys that the user already trusts for an SSH server.
async fn host_keys(url: &str, known_hosts: Option<&Path>) -> Result<String, Failure> {
    let source = GitSource {
        url: url.to_owned(),
        ..GitSource::default()
    };
    let Some(host) = source.ssh_host() else {
        return Ok(String::new());
    };

    let mut command = tokio::process::Command::new("ssh-keygen");
    command.args(["-q", "-F", &host]);
    if let Some(path) = known_hosts {
        path.metadata()
            .map_err(|error| exit::file("read", path, &error))?;
        command.arg("-f").arg(path);
    }

    let output = command.output().await;
    let output = output.map_err(|error| exit::file("run", Path::new("ssh-keygen"), &error))?;
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

/// Waits for the next poll, and for the rollout of its revision. A `known` revision that has been
/// replaced since is not a failure of this command.
async fn follow(
    context: &Context,
    client: &Client,
    args: &FollowedSource,
    known: Option<u64>,
) -> Result<SourceList, Failure> {
    if args.waiting.is_declined() {
        return with_retries(|| client.sources(named(&args.deployment))).await;
    }
    let row = await_poll(context, client, args).await?;

    if let Some(revision) = row.revision
        && (known != Some(revision)
            || with_retries(|| client.rollout(named(&args.deployment)))
                .await?
                .revision
                == revision)
    {
        let applied = AppliedRevision {
            changed: true,
            ..known_revision(&args.deployment, revision)
        };
        require_converged(context, &applied, args.waiting.timeout).await?;
    }

    with_retries(|| client.sources(named(&args.deployment))).await
}

async fn await_poll(
    context: &Context,
    client: &Client,
    args: &FollowedSource,
) -> Result<SourceRow, Failure> {
    let began = Instant::now();
    let mut shown = None;

    while began.elapsed().as_secs() < args.waiting.timeout {
        let mut list = with_retries(|| client.sources(named(&args.deployment))).await?;
        let row = list
            .sources
            .pop()
            .ok_or_else(|| Error::invalid("source", "the source was removed"))?;

        // Maintenance or a stop shows as a pause, also after a commit has failed.
        let head = row.head.as_ref().map(|head| head.state);
        let is_stuck = matches!(head, Some(CommitState::Failed | CommitState::Held));
        match row.state {
            SourceState::Failing => {
                return Err(Failure::NotConverged(row.detail.unwrap_or_default()));
            }
            SourceState::Paused if is_stuck && !row.is_paused => {
                return Err(Failure::NotConverged(row.detail.unwrap_or_default()));
            }
            SourceState::Waiting if shown != row.detail => {
                context
                    .printer
                    .note(shown.insert(row.detail.unwrap_or_default()));
            }
            SourceState::Syncing | SourceState::Waiting => {}
            _ => return Ok(row),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    Err(Failure::NotConverged(format!(
        "timed out after {} s; the cluster keeps trying",
        args.waiting.timeout
    )))
}

fn render(list: &SourceList) -> String {
    if list.sources.is_empty() {
        return "no sources: run `jaco source add` to deploy from git\n".to_owned();
    }

    let rows = list.sources.iter().map(|source| {
        let head = source.head.as_ref().filter(|head| {
            use CommitState::{Building, Failed, Held, Waiting};

            matches!(head.state, Building | Failed | Held | Waiting)
                && !matches!(
                    source.state,
                    SourceState::Paused | SourceState::Stuck | SourceState::Syncing
                )
        });
        let state = match (source.state, source.change) {
            _ if let Some(head) = head => upper(&head.state),
            (SourceState::Applied, Some(change)) if change != ChangeState::Complete => {
                "ROLLING_OUT".to_owned()
            }
            (state, _) => upper(&state),
        };

        row![
            source.deployment,
            source.url,
            source.branch,
            head.map(|head| head.id.as_str())
                .or(source.commit.as_deref())
                .map_or("-", short_id),
            state,
            source.detail.as_deref().unwrap_or_default()
        ]
    });
    table(
        &[
            "DEPLOYMENT",
            "REPOSITORY",
            "BRANCH",
            "COMMIT",
            "STATE",
            "DETAIL",
        ],
        rows,
    )
}
