//! The writes of the simulated client: a series of revisions, each identified by a unique blob.

use jaco_core::manifest::spec::{Content, DeploymentSpec, RouteSpec};

use super::raft::Id;
use crate::builders::{deployment, service};

/// The deployment that the client writes to.
pub(super) const NOTES: &str = "notes";

/// The progress of the client.
#[derive(Debug, Default)]
pub(super) struct Writer {
    /// The number of the current or last write.
    pub(super) number: u32,
    pub(super) is_waiting: bool,
    /// The leader that last accepted the write, its term, and the length of its log at that time.
    pub(super) taken: Option<(Id, u64, usize)>,
}

pub(super) fn hash(number: u32) -> String {
    format!("note{number}")
}

/// Builds a revision that is identified by its only blob.
pub(super) fn notes(hash: &str) -> DeploymentSpec {
    let mut content = Content::of(vec![0]);
    content.take();
    let mut spec = deployment(NOTES, [(NOTES, service(0, hash))]);
    spec.contents = [(hash.to_owned(), content)].into();
    spec.routes = vec![RouteSpec {
        domain: "notes.test".into(),
        path: String::new(),
        service: NOTES.into(),
        port: 80,
        tls: true,
        strip_path: false,
        response_timeout: None,
        rules: Default::default(),
    }];
    spec
}
