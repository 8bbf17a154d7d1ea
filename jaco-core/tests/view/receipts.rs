//! Tests the JSON of responses that confirm a change: fields, values and key order.

use jaco_core::status::overview::{DeploymentList, ReplicaList, RouteList};
use jaco_core::use_cases::receipt::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

#[track_caller]
fn check<T: Serialize + DeserializeOwned>(released: &Value) {
    let answer = T::deserialize(released).unwrap();
    assert_eq!(
        serde_json::to_string(&answer).unwrap(),
        released.to_string()
    );
}

#[test]
fn receipts_keep_their_released_json() {
    check::<NodeJoined>(&json!({"hostname": "n1", "joined": true}));
    check::<NodeDraining>(&json!({"draining": true, "hostname": "n1"}));
    check::<NodeLabels>(&json!({"hostname": "n1", "labels": {"zone": "a"}}));
    check::<NodeRemoved>(&json!({"hostname": "n1", "removed": true}));
    check::<RotationsStarted>(&json!({"rotations": [{"key": "ca", "waits_for": ["n1"]}]}));
    check::<NetworkCreated>(&json!({"created": true, "name": "a"}));
    check::<NetworkRemoved>(&json!({"name": "a", "removed": true}));
    check::<RegistryLoggedIn>(&json!({"registry": "ghcr.io"}));
    check::<RegistryLoggedOut>(&json!({"registry": "ghcr.io", "removed": true}));
    check::<DeploymentDeleting>(&json!({"deleting": true, "deployment": "shop"}));
    check::<RunStarted>(&json!({"replica": "shop-job-1"}));
    check::<CertificateOrdering>(&json!({"domain": "a.example", "ordering": true}));
    check::<FileStored>(&json!({"kind": "secret", "name": "a"}));
    check::<FileRemoved>(&json!({"kind": "secret", "name": "a", "removed": true}));
    check::<ReceiverAdded>(&json!({"kind": "slack", "name": "a"}));
    check::<ReceiverRemoved>(&json!({"name": "a", "removed": true}));
    check::<TokenRevoked>(&json!({"name": "a", "revoked": true}));
    check::<VolumeRemoved>(&json!({"deployment": "shop", "node": "n1", "volume": "data"}));
    check::<DeploymentList>(&json!({"deployments": []}));
    check::<ReplicaList>(&json!({"replicas": []}));
    check::<RouteList>(&json!({"routes": []}));
}

#[test]
fn compromised_node_lists_exposed_secrets_in_one_object() {
    let mut released = json!({"hostname": "n1", "removed": true, "exposed": {
        "environments": [["shop", "web"]], "contents": ["shop"], "registries": [], "receivers": [],
        "certificates": [], "cluster_files": ["secret/key"],
    }});
    let answer: NodeRemoved = serde_json::from_value(released.clone()).unwrap();
    assert_eq!(json!(answer), released);
    // Older daemons omit this field.
    released["exposed"]
        .as_object_mut()
        .unwrap()
        .remove("cluster_files");
    serde_json::from_value::<NodeRemoved>(released).unwrap();
}
