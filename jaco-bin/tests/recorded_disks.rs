//! The data directories and backups of every stored format open, without their binaries.

use std::fs::{self, File};

use jaco_adapters::backup::Backup;
use jaco_adapters::blobs::ContentStore;
use jaco_core::cluster::blobs::named;
use jaco_core::ports::BlobStore;
use jaco_core::scheduler::plan;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::support::recordings::{RELEASES, hosts, sealer, state, unpack};

#[test]
fn recorded_disks_open_with_their_blobs() {
    let runtime = Runtime::new().unwrap();

    for release in RELEASES {
        let recording = unpack(release);

        for stage in ["settled", "busy"] {
            let hosts = hosts(&recording.path().join(stage));
            let mut states = Vec::new();
            for host in &hosts {
                states.push(state(host));
            }

            let newest = states.iter().max_by_key(|state| state.index).unwrap();
            assert_eq!(newest.nodes.len(), 3, "{release} {stage}");
            assert!(
                states
                    .iter()
                    .all(|state| state.index < newest.index || state == newest)
            );

            for hash in named(newest) {
                let mut holders = 0;
                for host in &hosts {
                    let blobs = ContentStore::at(&host.join("data/contents"), sealer(host));
                    holders += usize::from(runtime.block_on(blobs.get(&hash)).unwrap().is_some());
                }
                assert!(holders >= 2, "{release} {stage}: {hash}");
            }
        }
    }
}

#[test]
fn settled_recording_needs_no_step_and_no_container() {
    for release in RELEASES {
        let recording = unpack(release);

        for host in hosts(&recording.path().join("settled")) {
            let state = state(&host);
            assert_eq!(plan(&state, state.clock), [], "{release}");

            let containers = fs::read_to_string(host.join("containers.jsonl")).unwrap();
            let labels = Vec::from_iter(containers.lines().map(|line| {
                let container: Value = serde_json::from_str(line).unwrap();
                container["Labels"].as_str().unwrap().to_owned()
            }));
            let node = format!("node-{}", host.file_name().unwrap().display());
            let own = Vec::from_iter(
                state
                    .replicas()
                    .filter(|replica| replica.node.as_str() == node && replica.is_serving()),
            );

            assert!(!own.is_empty(), "{release} {node}");
            for replica in own {
                let wanted = [
                    format!("jaco.replica_id={}", replica.id),
                    format!("jaco.spec_hash={}", replica.spec_hash),
                    format!("jaco.generation={}", replica.generation),
                ];
                let matches = |labels: &String| {
                    wanted
                        .iter()
                        .all(|label| labels.split(',').any(|own| own == label))
                };
                assert!(labels.iter().any(matches), "{release}: {wanted:?}");
            }
        }
    }
}

#[test]
fn recorded_backup_has_the_state_of_its_cluster() {
    for release in &RELEASES[1..] {
        let recording = unpack(release);
        let host = recording.path().join("settled/1");
        let file = File::open(recording.path().join("state.backup")).unwrap();

        let backup = Backup::open(Box::new(file), sealer(&host)).unwrap();
        let state = state(&host);
        assert_eq!(backup.state.deployments.len(), 2, "{release}");
        assert_eq!(backup.state.tokens, state.tokens, "{release}");
        assert_eq!(named(&backup.state), named(&state), "{release}");
    }
}
