//! Plans the data of the deployments that `jaco backup restore-cluster` has taken from a store.

use std::collections::BTreeSet;

use super::Wanted;
use super::restores::{self, RestoreRequest};
use super::snapshots::SnapshotChoice;
use super::store::{SnapshotHistory, StoreRequest};
use super::transfers::{plan_restore, refused};
use super::view::volume::VolumeRow;
use crate::cluster::deployment::Deployment;
use crate::cluster::queries::host_data;
use crate::cluster::queries::lost_volumes::{self, display_key, is_missing, is_mounted};
use crate::cluster::volume_copies::CopyStep;
use crate::cluster::volumes::VolumeId;
use crate::cluster::{ClusterState, Command};
use crate::error::Error;
use crate::id::NodeName;
use crate::manifest::storage::overlaps;
use crate::notice::Notice;
use crate::shell::Suggestion;
use crate::time::Timestamp;

/// An administrator's request to bring a cluster back from its store.
#[derive(Clone)]
pub struct RestoreOrder {
    pub store: StoreRequest,
    /// The start of the name of an epoch, or empty for the latest.
    pub epoch: String,
    /// The time to return to, if it is not the latest.
    pub at: Option<Timestamp>,
    pub is_drill: bool,
    /// If true, services start without the data that has no backup.
    pub allows_empty: bool,
    /// If true, the saved tokens stay valid, although some may have been revoked since.
    pub keeps_tokens: bool,
}

impl RestoreOrder {
    /// Creates a request for the latest state.
    pub fn new(store: StoreRequest) -> Self {
        Self {
            store,
            epoch: String::new(),
            at: None,
            is_drill: false,
            allows_empty: false,
            keeps_tokens: false,
        }
    }

    pub(crate) fn choice(&self) -> SnapshotChoice {
        self.at.map_or(SnapshotChoice::Latest, SnapshotChoice::At)
    }
}

/// Returns the commands that end the losses of a deployment, and their notices. `member` is any.
pub(crate) fn plan(
    state: &ClusterState,
    deployment: &Deployment,
    history: &SnapshotHistory,
    order: &RestoreOrder,
    member: &NodeName,
) -> Result<(Vec<Command>, Vec<Notice>), Error> {
    let name = &deployment.name;
    let spec = deployment.spec();
    let wanted = Wanted {
        deployment: name.clone(),
        key: String::new(),
        node: None,
    };
    let request = RestoreRequest::new(wanted, order.choice());

    let mut lost = lost_in_use(state, deployment);
    let mut chosen = restores::choose(state, history, &request).unwrap_or_default();
    let is_own = state.own_history();
    chosen.snapshots.retain(|_, snapshot| is_own(snapshot));
    chosen.repeat_restores(state, name, history, |volume, _| lost.contains(volume));
    chosen.replay_wal(history, &request.choice, |volume| lost.contains(volume));
    chosen
        .snapshots
        .retain(|volume, _| lost.remove(volume.as_str()));

    let paths = lost_paths(state, deployment);
    let keys = lost.iter().map(|volume| display_key(spec, volume));
    let empty: Vec<&str> = keys.chain(paths.iter().map(String::as_str)).collect();
    if !order.allows_empty {
        require_dispensable(deployment, &empty)?;
    }

    let mut commands = Vec::new();
    for volume in &lost {
        let id = VolumeId {
            deployment: name.clone(),
            volume: (*volume).to_owned(),
            node: member.clone(),
        };
        commands.push(Command::VolumeHeld { id, is_held: false });
    }
    for path in &paths {
        commands.push(Command::ForgetHostData(name.clone(), path.clone()));
    }
    if !chosen.snapshots.is_empty() {
        let transfers = plan_restore(state, spec, &chosen.snapshots, None).map_err(|error| {
            refused(format!(
                "{}; add a node with the name or the labels that it needs",
                error.message
            ))
        })?;
        let deployment = name.clone();
        commands.push(Command::VolumeCopies(CopyStep::Begin {
            deployment,
            transfers,
        }));
    }

    let notices = empty.iter().map(|key| Notice::VolumeNotRestored {
        key: format!("{name}/{key}"),
    });
    Ok((commands, notices.chain(chosen.notices).collect()))
}

/// Fails if a node still has a lost volume, which may be newer or older than its backup.
pub(crate) fn require_no_survivor(
    state: &ClusterState,
    deployment: &Deployment,
    existing: &[VolumeRow],
) -> Result<(), Error> {
    let lost = lost_in_use(state, deployment);
    let commands: Vec<String> = existing
        .iter()
        .filter(|row| {
            row.deployment == deployment.name && lost.contains(&*row.id().recorded(state).volume)
        })
        .map(|row| {
            Suggestion::new("jaco volume adopt")
                .arg(format!("{}/{}", row.deployment, row.volume))
                .option("--node", &row.node)
                .to_string()
        })
        .collect();
    if commands.is_empty() {
        return Ok(());
    }

    let homes: BTreeSet<&str> = lost_volumes::all(state, deployment)
        .map(|(_, node)| node.as_str())
        .collect();
    Err(refused(format!(
        "a host still has its data, which was last used on {}; take that with {}, which \
         first compares it with the last backup, or use `jaco backup restore`",
        Vec::from_iter(homes).join(" and "),
        commands.join(", ")
    )))
}

/// Fails for data without a backup, unless the files have chosen that with `backup: off`.
fn require_dispensable(deployment: &Deployment, keys: &[&str]) -> Result<(), Error> {
    let mut needed = keys.to_vec();
    needed.retain(|key| {
        let policy = deployment.spec().policy(key);
        policy.is_none_or(|policy| {
            policy.backup.is_some() || policy.standby.is_some() || policy.is_synchronous
        })
    });
    if needed.is_empty() {
        return Ok(());
    }

    Err(refused(format!(
        "the store has no good backup of {}; to start without that data, repeat the command with \
         --allow-empty",
        needed.join(", ")
    )))
}

fn lost_in_use<'a>(state: &'a ClusterState, deployment: &'a Deployment) -> BTreeSet<&'a str> {
    let services = &deployment.spec().services;

    lost_volumes::all(state, deployment)
        .map(|(volume, _)| volume)
        .filter(|volume| !is_missing(state, &deployment.name, volume))
        .filter(|volume| {
            services
                .values()
                .any(|service| is_mounted(deployment, service, volume))
        })
        .collect()
}

/// Returns the paths of former hosts, without those below another.
fn lost_paths(state: &ClusterState, deployment: &Deployment) -> Vec<String> {
    let spec = deployment.spec();

    let mut paths: Vec<String> = spec
        .services
        .values()
        .flat_map(|service| host_data::homes(state, spec, service))
        .filter(|(_, node)| !state.nodes.contains_key(*node))
        .map(|(path, _)| path)
        .collect();

    paths.sort();
    paths.dedup_by(|inner, outer| overlaps(outer, inner));
    paths
}
