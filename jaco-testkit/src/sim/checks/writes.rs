//! Checks the writes of clients: each takes effect and is audited once, within its token's rights.

use std::collections::BTreeSet;
use std::sync::Arc;

use jaco_core::access::{Author, Caller};
use jaco_core::cluster::{ClusterState, Command, Outcome};
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_daemon::identity::CONTENTS_DIR;
use jaco_daemon::ports::FileSystem;

use super::rule::{Broken, Commit, hold};
use crate::sim::manifests::TENANT;
use crate::sim::world::host::SimHost;

#[derive(Default)]
pub(crate) struct WriteHistory {
    /// The IDs of the committed writes.
    ids: BTreeSet<String>,
    /// True once the group has shrunk to one voter, which is a majority by itself.
    pub(crate) had_single_voter: bool,
}

impl WriteHistory {
    pub(crate) fn check(
        &mut self,
        commit: &Commit<'_>,
        hosts: &[Arc<SimHost>],
    ) -> Result<(), Broken> {
        let Commit {
            proposal,
            before,
            after,
            ..
        } = *commit;
        if let Author::Token(hash) = &proposal.author
            && before
                .tokens
                .get(hash)
                .is_some_and(|token| token.identity.as_str() == TENANT)
        {
            check_limits(before, after)?;
        }
        let Command::Once { id, command, .. } = &proposal.command else {
            return Ok(());
        };

        let events = after
            .audit
            .iter()
            .rev()
            .take_while(|event| event.index > before.index);
        let events: Vec<_> = events.map(|event| (event.kind, &event.payload)).collect();
        if !self.ids.insert(id.clone()) {
            hold!(
                events.is_empty() && before.deployments == after.deployments,
                "repeated write: entry {} is applied again",
                after.index
            );
            return Ok(());
        }

        check_expected_revision(before, command)?;

        let is_change = matches!(commit.applied, Ok(Outcome::Revision { changed: true, .. }))
            || matches!(
                **command,
                Command::NodeRemove { .. } | Command::TokenIssue { .. } | Command::VolumeCopies(_)
            );
        let is_distinct = BTreeSet::from_iter(&events).len() == events.len();
        hold!(
            is_distinct && !(is_change && events.is_empty()),
            "wrong audit: entry {} has {events:?}",
            after.index
        );

        if let Command::Apply { spec, .. } = &**command
            && !self.had_single_voter
        {
            check_blobs(spec, hosts)?;
        }
        Ok(())
    }

    /// Checks that the write which a caller has seen succeed is in the log.
    pub(crate) fn check_acknowledged(&self, caller: &Caller) -> Result<(), Broken> {
        hold!(
            caller.write_key().is_some_and(|id| self.ids.contains(&id)),
            "lost write: it was acknowledged, but not committed"
        );
        Ok(())
    }
}

fn check_expected_revision(before: &ClusterState, command: &Command) -> Result<(), Broken> {
    if let Command::Apply { bundle, spec, .. } = command
        && let Some(expected) = bundle.facts.expected_revision
    {
        let live = before
            .deployments
            .get(&spec.name)
            .filter(|deployment| !deployment.deleting);
        let replaced = live.map_or(0, |deployment| deployment.current);
        hold!(
            replaced == expected,
            "lost update: an apply for revision {expected} has replaced {replaced}"
        );
    }
    Ok(())
}

fn check_limits(before: &ClusterState, after: &ClusterState) -> Result<(), Broken> {
    let names = before.deployments.keys().chain(after.deployments.keys());
    for name in names.filter(|name| name.as_str() != TENANT) {
        let is_same = before.deployments.get(name) == after.deployments.get(name)
            && before.volumes.get(name) == after.volumes.get(name)
            && before.volume_copies.records.get(name) == after.volume_copies.records.get(name);
        hold!(is_same, "exceeded rights: the tenant has changed {name}");
    }

    let is_same = before.nodes == after.nodes
        && before.volume_copies.transfers == after.volume_copies.transfers;
    hold!(
        is_same,
        "exceeded rights: the tenant has changed nodes or transfers"
    );
    Ok(())
}

/// Checks that the blobs of a new revision would survive the loss of a host.
fn check_blobs(spec: &DeploymentSpec, hosts: &[Arc<SimHost>]) -> Result<(), Broken> {
    for hash in spec.contents.keys() {
        let path = SimHost::data_path(CONTENTS_DIR).join(hash);
        let copies = hosts
            .iter()
            .filter(|host| host.files.read(&path).is_ok())
            .count();
        hold!(copies > 1, "unsafe blob: {hash:.8} is on {copies} disks");
    }
    Ok(())
}
