//! Streams image archives to several nodes at once, at the pace of the slowest.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::join_all;
use jaco_core::id::NodeName;
use jaco_core::images::view::image::PushOutcome;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::{NodeApi, NodeError};
use tokio::sync::mpsc;

/// Number of chunks buffered for each node.
const BUFFERED_CHUNKS: usize = 4;

type SharedChunk = Result<Arc<Vec<u8>>, String>;

/// The archives of the nodes that are still reading. Dropping it ends them.
pub(crate) struct ImageFeeds(BTreeMap<NodeName, mpsc::Sender<SharedChunk>>);

impl ImageFeeds {
    /// Returns the feeds of `nodes`, and the work that loads the image `name` from them.
    pub(crate) fn open<'a>(
        connect: impl Fn(&NodeName) -> Result<Arc<dyn NodeApi>, NodeError> + 'a,
        name: &'a str,
        nodes: Vec<NodeName>,
    ) -> (
        Self,
        impl Future<Output = Vec<(NodeName, PushOutcome)>> + 'a,
    ) {
        let mut feeds = BTreeMap::new();
        let mut loads = Vec::new();
        for node in nodes {
            let (feed, chunks) = mpsc::channel(BUFFERED_CHUNKS);
            feeds.insert(node.clone(), feed);
            let api = connect(&node);
            loads.push(async move {
                match load(api, name, chunks).await {
                    Ok(()) => (node, PushOutcome::Loaded),
                    Err(error) => (node, PushOutcome::Failed(error.to_string())),
                }
            });
        }
        (Self(feeds), join_all(loads))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Appends a chunk to the archives of some nodes, and returns those that have taken it.
    pub(crate) async fn send(
        &mut self,
        chunk: SharedChunk,
        is_for: impl Fn(&NodeName) -> bool,
    ) -> Vec<NodeName> {
        let mut receivers = Vec::new();
        for (node, feed) in &self.0 {
            if is_for(node) && feed.send(chunk.clone()).await.is_ok() {
                receivers.push(node.clone());
            }
        }

        // A node that stops reading has failed, and its load reports the error.
        self.0.retain(|_, feed| !feed.is_closed());
        receivers
    }
}

async fn load(
    node: Result<Arc<dyn NodeApi>, NodeError>,
    name: &str,
    mut rest: mpsc::Receiver<SharedChunk>,
) -> Result<(), NodeError> {
    // An earlier call could time out while other nodes receive the base layers.
    let first = rest.recv().await;

    let archive = Box::new(SharedChunks { first, rest });
    node?.load_image(name, archive).await
}

/// The archive that one node reads from its feed.
struct SharedChunks {
    first: Option<SharedChunk>,
    rest: mpsc::Receiver<SharedChunk>,
}

#[async_trait]
impl Archive for SharedChunks {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        let chunk = match self.first.take() {
            Some(first) => first,
            None => self.rest.recv().await?,
        };
        Some(chunk.map(Arc::unwrap_or_clone))
    }
}
