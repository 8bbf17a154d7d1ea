//! The clusters that released binaries have recorded, with `packaging/recorder/cluster.sh`.
//!
//! | path in an archive of `tests/recorded` | contents |
//! |---|---|
//! | `settled/` | a cluster with nothing to do |
//! | `busy/` | the same with a canary, a transfer, a key rotation and a deleted deployment |
//! | `*/1/` to `*/3/` | a killed host's `data/` and `state.key`, and its containers and volumes |
//! | `*/printed/` | the JSON that each command printed just before |
//! | `*/projects/` | the files of the last deploy |
//! | `state.backup`, `store/`, `store-password` | backups of the state and `shop/db`, no images |
//!
//! A release has only the parts for which it has commands.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use jaco_adapters::raft::StoppedMember;
use jaco_adapters::seal::AesSealer;
use jaco_core::cluster::ClusterState;
use jaco_core::members::keys::state_keys_in;
use jaco_core::ports::Keyring;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The first release of format 1, which has no backups, and the last of formats 1, 2 and 3.
pub const RELEASES: [&str; 4] = ["38146f6", "41f3bcd", "42c1003", "76709851"];

/// Unpacks the recording of a release.
pub fn unpack(release: &str) -> TempDir {
    let archive = format!(
        "{}/tests/recorded/{release}.tar.xz",
        env!("CARGO_MANIFEST_DIR")
    );
    let folder = TempDir::new().unwrap();

    let mut tar = Command::new("tar");
    tar.args(["--extract", "--file", &archive])
        .current_dir(&folder);
    assert!(tar.status().unwrap().success(), "{archive}");
    folder
}

/// Returns the folders of the three hosts.
pub fn hosts(stage: &Path) -> [PathBuf; 3] {
    ["1", "2", "3"].map(|host| stage.join(host))
}

/// Returns a sealer with the keys in a host's folder.
pub fn sealer(host: &Path) -> Arc<AesSealer> {
    let keys = state_keys_in(&std::fs::read_to_string(host.join("state.key")).unwrap()).unwrap();
    let sealer = AesSealer::new(&keys[0]);

    sealer.use_keys(&keys[0], &keys[1..]);
    Arc::new(sealer)
}

/// Returns the state in the folder of a host whose daemon does not run.
pub fn state(host: &Path) -> ClusterState {
    let log = host.join("data/raft");
    let member = Runtime::new()
        .unwrap()
        .block_on(StoppedMember::open(&log, sealer(host)));

    member.unwrap().state().clone()
}

/// Returns what a command printed, or `None` if the release lacks that command.
pub fn printed(stage: &Path, command: &str) -> Option<Value> {
    let json = std::fs::read(stage.join(format!("printed/{command}.json"))).ok()?;

    Some(serde_json::from_slice(&json).unwrap())
}

/// Asserts that `new` has every field of `old`, with the same value unless one of them hides it.
pub fn assert_contains(new: &Value, old: &Value, path: &str) {
    match (new, old) {
        (Value::Object(_), Value::Object(fields)) => {
            for (key, value) in fields {
                assert_contains(&new[key], value, &format!("{path}.{key}"));
            }
        }
        (Value::Array(new), Value::Array(old)) if new.len() == old.len() => {
            for (new, old) in new.iter().zip(old) {
                assert_contains(new, old, path);
            }
        }
        (Value::String(text), _) | (_, Value::String(text)) if text.ends_with("[redacted]") => {}
        _ => assert_eq!(new, old, "{path}"),
    }
}
