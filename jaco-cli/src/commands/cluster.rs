//! `jaco cluster`: creates the cluster, and dispatches the other subcommands.

use jaco_client::messages;
use jaco_core::members::view::keys::RotatedKey;
use serde_json::json;

use super::confirm::confirm;
use super::up::{self, upgrade};
use super::{cluster_status, rotate};
use crate::args::ClusterCommand;
use crate::connection::{client, with_retries};
use crate::{Context, Failure, go_output, systemd};

pub(crate) async fn run(context: &Context, command: ClusterCommand) -> Result<(), Failure> {
    match command {
        ClusterCommand::Init {
            name,
            no_systemd_enable,
        } => {
            init(context, name).await?;
            systemd::enable(context, no_systemd_enable);
            Ok(())
        }
        ClusterCommand::Up(args) => up::run(context, args).await,
        ClusterCommand::Down(args) => up::down::run(context, args).await,
        ClusterCommand::Status => cluster_status::run(context).await,
        ClusterCommand::Upgrade(args) => upgrade::run(context, args).await,
        ClusterCommand::KeepUsage { setting } => keep_history(context, &setting).await,
        ClusterCommand::Leave { yes } => leave(context, yes).await,
        ClusterCommand::RotateCa => rotate::run(context, RotatedKey::Ca).await,
        ClusterCommand::Export { file } => super::backup::export_to_new_file(context, &file).await,
        ClusterCommand::Import(args) => super::backup::import_state(context, &args).await,
        ClusterCommand::RotateKey => rotate::run(context, RotatedKey::StateKey).await,
        #[cfg(target_os = "linux")]
        ClusterCommand::SelfUpgrade(args) => super::self_upgrade::run(context, &args).await,
        #[cfg(target_os = "linux")]
        ClusterCommand::FromGo(command) => super::migrate::run(context, command),
        // `--force-new-cluster` is a required confirmation, so it is always true here.
        #[cfg(target_os = "linux")]
        ClusterCommand::Recover { config, .. } => {
            super::offline::recover(context, config.as_deref()).await
        }
        #[cfg(not(target_os = "linux"))]
        ClusterCommand::Recover { .. }
        | ClusterCommand::SelfUpgrade(_)
        | ClusterCommand::FromGo(_) => Err(crate::exit::needs_node()),
    }
}

async fn leave(context: &Context, yes: bool) -> Result<(), Failure> {
    let consequence = "This deletes this node's containers, its state key and its side of the \
        state. Its volumes stay.";
    confirm(context, consequence, yes)?;

    let left = client(&context.global)?
        .leave_fork(messages::Empty::default())
        .await?;
    context.printer.document(&left, |left| {
        format!(
            "{0} is leaving. If the other side still lists it, run `jaco node remove {0} --force` \
             there; then join it again\n",
            left.node
        )
    })
}

async fn init(context: &Context, name: String) -> Result<(), Failure> {
    let formed = client(&context.global)?
        .init(messages::InitRequest { name })
        .await?;

    let document = json!({
        "cluster_id": formed.cluster_id,
        "token": formed.token,
        "state_key": formed.state_key_path,
    });
    context.printer.document(&document, |_| {
        let id = &formed.cluster_id;
        let token = &formed.token;
        go_output::either(
            format!("cluster:  {id}\ntoken:    {token}\n"),
            format!("Cluster initialized.\n  cluster_id:     {id}\n  operator_token: {token}\n"),
        )
    })?;

    context.printer.note(&format!(
        "Save the token: it will not be shown again. Run `jaco token issue` to create more.\nKeep \
         a copy of {} on another machine: backups cannot be read without it.",
        formed.state_key_path
    ));
    Ok(())
}

async fn keep_history(context: &Context, setting: &str) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = messages::KeepHistoryRequest {
        on: setting == "on",
    };

    let history = with_retries(|| client.keep_history(request)).await?;
    context
        .printer
        .document(&history, |_| format!("The history of usage is {setting}\n"))
}
