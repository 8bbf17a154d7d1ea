use std::collections::BTreeSet;

use crate::v3::cluster::ClusterState;
use crate::v3::cluster::deleted::DeletionRecord;
use crate::v3::cluster::files::ClusterFile;
use crate::v3::id::DeploymentName;

pub fn named_by(state: &ClusterState, deployment: &DeploymentName) -> BTreeSet<String> {
    let deployment = state.deployments.get(deployment).into_iter();
    let revisions = deployment.flat_map(|deployment| deployment.revisions.values());
    let contents = revisions.flat_map(|revision| &revision.spec.contents);
    let apart = contents.filter(|(_, content)| content.bytes().is_none());
    apart.map(|(hash, _)| hash.clone()).collect()
}

pub fn named(state: &ClusterState) -> BTreeSet<String> {
    let names = state.deployments.keys();
    let of_revisions = names.flat_map(|name| named_by(state, name));
    let newest = state.files.values().filter_map(ClusterFile::newest);
    let of_cluster = newest.map(|version| version.hash.clone());
    let deletions = state.records::<DeletionRecord>().into_iter();
    let of_deleted = deletions.flat_map(|(_, record)| record.blobs);
    of_revisions.chain(of_cluster).chain(of_deleted).collect()
}
