//! The contract of a client for another member: a remote call has the arguments and the result of
//! a local one.

use std::mem;
use std::sync::Arc;

use jaco_core::cluster::volumes::VolumeId;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::log_archive::SegmentFilter;
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles};
use jaco_core::ports::volume_store::NodeVolumes;
use jaco_core::ports::{BackupStoreError, NodeApi, NodeError, NodeStorage};

use super::archives::{archive, read_to_end};
use super::recording_node::RecordingNode;
use super::repository_files;
use crate::fakes::ServedNode;

/// Runs all checks of the contract. `connect` serves a member, and returns a client for it.
pub async fn suite<C: NodeApi + NodeStorage>(connect: impl FnOnce(ServedNode) -> C) {
    let member = RecordingNode::default();
    let client = connect(ServedNode {
        node: Arc::new(member.clone()),
        storage: Arc::new(member.clone()),
    });

    let failed = NodeError::Failed("the disk is full".to_owned());
    for failure in [None, Some(NodeError::NotFound), Some(failed)] {
        *member.failure.lock() = failure;
        let local_results = call_everything(&member).await;
        let local_calls = mem::take(&mut *member.calls.lock());

        let remote_results = call_everything(&client).await;
        let remote_calls = mem::take(&mut *member.calls.lock());
        assert_eq!(remote_results, local_results);
        assert_eq!(remote_calls, local_calls);
    }

    repository_files::suite(&*client.repositories()).await;
    file_error_keeps_only_its_text(&*client.repositories(), &*member.repositories()).await;
}

/// Sends each call, and returns the results as text.
async fn call_everything(node: &(impl NodeApi + NodeStorage)) -> Vec<String> {
    let filter = SegmentFilter {
        deployment: Some("shop".into()),
        ..SegmentFilter::default()
    };
    let hashes = vec!["ab12".to_owned(), "cd34".to_owned()];

    let mut results = vec![
        format!("{:?}", node.log_segments(&filter).await),
        format!("{:?}", node.segment_lines("segment", 2).await),
        format!("{:?}", node.images(false).await),
        format!("{:?}", node.images(true).await),
        format!("{:?}", node.blob("ab12").await),
        format!("{:?}", node.fetch_blobs(hashes, "n2.test:7001").await),
        format!("{:?}", node.state_key("current").await.map(|key| *key)),
    ];
    results.extend(call_volumes(&*node.volumes()).await);
    results
}

async fn call_volumes(volumes: &dyn NodeVolumes) -> Vec<String> {
    let id = VolumeId {
        deployment: "shop".into(),
        volume: "jaco_shop_data".to_owned(),
        node: "n1".into(),
    };
    let spec = VolumeSpec {
        engine_name: id.volume.clone(),
        ..VolumeSpec::default()
    };
    let read = async |live: bool| read_to_end(volumes.read(&id, live).await?).await;
    let complete = archive(&[Ok(vec![4, 5]), Ok(vec![6])]);
    let interrupted = archive(&[Ok(vec![4, 5]), Err("the upload ended".to_owned())]);

    vec![
        format!("{:?}", volumes.list().await),
        format!("{:?}", read(false).await),
        format!("{:?}", read(true).await),
        format!("{:?}", volumes.fill(&id, &spec, complete).await),
        format!("{:?}", volumes.fill(&id, &spec, interrupted).await),
        format!("{:?}", volumes.remove(&id).await),
    ]
}

async fn file_error_keeps_only_its_text(remote: &dyn RepositoryFiles, local: &dyn RepositoryFiles) {
    let call = FileCall::Read("shop/db/missing".to_owned(), None);
    let error = local
        .call(&call, Vec::new())
        .await
        .expect_err("the file is missing");

    match remote.call(&call, Vec::new()).await {
        Err(BackupStoreError::Connection(text)) => assert_eq!(text, error.to_string()),
        other => panic!("expected a connection error, got {other:?}"),
    }
}
