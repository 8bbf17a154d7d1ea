//! `jaco cluster recover` and `jaco cluster import`, which modify the data directory of a
//! stopped daemon.

use std::path::Path;

use jaco_client::files::file_error;
use jaco_core::error::Error;
use jaco_core::members::recover::Recovery;
use serde_json::json;

use crate::ports::{Restore, Restored};
use crate::{Context, Failure, args};

/// Lists what will be lost, asks for confirmation, and makes this node the only member.
pub(super) async fn recover(context: &Context, config: Option<&Path>) -> Result<(), Failure> {
    let (recovery, index) = context.ports.daemon().recover(config, confirm).await?;

    let node = &recovery.node;
    let cluster = &recovery.cluster;
    let document = json!({
        "cluster": cluster,
        "node": node,
        "last_index": recovery.last_index,
        "index": index,
        "lost": lost_nodes(&recovery),
    });

    context.printer.document(&document, |_| {
        format!("cluster {cluster} has one member, {node}, at index {index}\n")
    })?;
    context
        .printer
        .note("Start jacod, then add hosts with `jaco node issue-join-token`.");
    Ok(())
}

fn confirm(recovery: &Recovery) -> Result<(), Error> {
    let node = &recovery.node;
    let cluster = &recovery.cluster;
    eprint!(
        "{node} has the state of cluster \"{cluster}\" up to index {}. Later changes will be \
         lost.\nThese members will be removed, and the data of their replicas will be lost: \
         {}\nThey can rejoin only as new hosts.\nA volume with a standby copy on {node} continues \
         from it, without the writes since that copy.\nTo make {node} the only member, type the \
         index: ",
        recovery.last_index,
        lost_nodes(recovery).join(", "),
    );

    let mut answer = String::new();
    let read = std::io::stdin().read_line(&mut answer);
    read.map_err(|error| file_error("read the confirmation", Path::new("-"), &error))?;
    recovery.confirm(&answer)
}

fn lost_nodes(recovery: &Recovery) -> Vec<&str> {
    recovery
        .lost
        .iter()
        .map(|(name, _)| name.as_str())
        .collect()
}

pub(crate) async fn restore(
    context: &Context,
    args: &args::ImportStateArgs,
) -> Result<(), Failure> {
    let consequence = "Tokens that were revoked after this backup will work again. To prevent \
                       that, omit --keep-tokens.";
    super::confirm::confirm(context, consequence, !args.keep_tokens)?;

    let wanted = Restore {
        input: &args.file,
        state_key: args.state_key.as_deref(),
        name: args.name.as_deref(),
        config: args.config.as_deref(),
        revoke_tokens: !args.keep_tokens,
    };
    let Restored {
        backup,
        node,
        deployments,
        former,
        tokens,
    } = context.ports.daemon().restore(&wanted).await?;

    let names: Vec<&str> = former.iter().map(|(name, _)| name.as_str()).collect();
    let document = json!({
        "cluster": backup.cluster,
        "cluster_id": backup.cluster_id,
        "node": node,
        "index": backup.index,
        "taken_at": backup.taken_at,
        "deployments": deployments,
        "former_nodes": names,
        "active_tokens": tokens,
    });

    context.printer.document(&document, |_| {
        format!(
            "restored cluster {} as of {} (index {}) with {deployments} deployments; its only \
             member is {node}\n",
            backup.cluster, backup.taken_at, backup.index
        )
    })?;

    context.printer.note(&format!(
        "1. Keep the former members and their containers shut down: {}\n2. Start JACO on this \
         host: systemctl enable --now jaco.socket jaco\n3. Restore volumes (jaco backup restore), \
         then add hosts (jaco node issue-join-token)\n4. Resume any git sources \
         (jaco source resume)",
        names.join(", ")
    ));
    context.printer.note(&if tokens.is_empty() {
        "5. No tokens are valid: issue new ones on this host (jaco token issue)".to_owned()
    } else {
        format!(
            "5. These tokens are valid, even if they were revoked after the backup: {}\n   Revoke \
             them again if needed (jaco token revoke)",
            tokens.join(", ")
        )
    });
    Ok(())
}
