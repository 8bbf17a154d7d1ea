//! `jaco history --diff` shows what changed between revisions, and secrets only on request.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::deployments::view::revision_diff::{RevisionDiff, RevisionRange, diff};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::bundle::take_bytes;
use jaco_testkit::builders::Cluster;
use serde_json::json;

use crate::support::Project;

struct Shop {
    cluster: Cluster,
    blobs: BTreeMap<String, Vec<u8>>,
}

impl Shop {
    /// Applies one revision for each pair of a password and the text of a secret file.
    fn with(revisions: &[(&str, &str)]) -> Self {
        let (mut cluster, mut blobs) = (Cluster::of(1), BTreeMap::new());
        for (password, key) in revisions {
            let compose = format!(
                "services:\n  web:\n    image: web:1\n    secrets: [key]\n    \
                 command: [serve, '--password={password}', --user=same-user]\n    \
                 environment: {{PASSWORD: {password}, USER: same-user}}\n\
                 secrets: {{key: {{file: ./key.txt}}}}\n"
            );
            let project = Project::default().file("key.txt", key);
            let resolved = project.resolve("deployment: shop\n", &compose);
            let mut bundle = resolved.bundle.unwrap();
            blobs.extend(take_bytes(&mut bundle.contents));
            cluster.must(Command::Apply {
                bundle: Arc::new(bundle),
                spec: Arc::new(resolved.spec.unwrap()),
                origin: ApplyOrigin::Files,
            });
        }
        Self { cluster, blobs }
    }

    fn diff(&self, from: Option<u64>, to: Option<u64>, show: bool) -> Result<RevisionDiff, Error> {
        let revisions = RevisionRange { from, to }.resolve(&self.cluster.state.deployments["shop"]);
        Ok(diff(revisions?, show, &self.blobs))
    }
}

#[test]
fn changed_secret_is_marked_but_not_shown() {
    let shop = Shop::with(&[("hush-one", "hush-key-1"), ("hush-two", "hush-key-2")]);
    let found = shop.diff(None, None, false).unwrap();
    assert!(!json!(found).to_string().contains("hush"), "{found:?}");
    assert!(found.changes[0].keys.contains(&"environment".to_owned()));
    let [compose, key] = found.files.as_slice() else {
        panic!("{found:?}");
    };
    let web = &compose.versions.as_ref().unwrap()[1]["services"]["web"];
    let (new, same) = ("[redacted] (new value)", "[redacted]");
    assert_eq!(web["environment"], json!({"PASSWORD": new, "USER": same}));
    assert_eq!(web["command"], json!([same, new, same]));
    assert!(key.path.ends_with("key.txt") && key.versions.is_none());
}

#[test]
fn text_of_files_is_shown_on_request() {
    let large = "x".repeat(200_000);
    let keys = ["first", "second", &large, "\0"];
    let shop = Shop::with(&keys.map(|key| ("hush-one", key)));
    let versions = |to| {
        let mut files = shop.diff(None, Some(to), true).unwrap().files;
        assert_eq!(files.len(), 1);
        files.remove(0).versions
    };
    assert_eq!(versions(2), Some([json!("first"), json!("second")]));
    assert_eq!([versions(3), versions(4)], [None, None]);
}

#[test]
fn missing_revision_is_rejected() {
    let shop = Shop::with(&[("one", "key"), ("two", "key")]);
    for (from, to) in [(None, Some(1)), (None, Some(3)), (Some(0), None)] {
        let error = shop.diff(from, to, false).unwrap_err();
        assert_eq!(error.code, ErrorCode::NoPreviousRevision);
        assert_eq!(error.details["revisions"], "1, 2");
    }
}
