//! The client and the daemon as libraries, with the real adapters.

use std::assert_matches;
use std::net::TcpListener;

use jaco_bin::daemon::{config, environment, ports};
use jaco_client::messages::{NameRequest, ReadRequest, StatusRequest};
use jaco_client::{Client, RolloutError, Trust};
use jaco_core::manifest::Bundle;
use jaco_daemon::Daemon;
use jaco_testkit::bed::{Bed, Host, SOON, poll_ok, poll_until};
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::support::{bed, voters};

const BLOCK_RAFT: &str = "add table inet cut
    add chain inet cut input { type filter hook input priority -10; }
    add rule inet cut input tcp dport 7001 drop
    add rule inet cut input tcp sport 7001 drop";

/// Runs a program in a host's network namespace.
fn run_on(host: &Host, program: impl Future<Output = ()> + Send) {
    host.enter(|| Runtime::new().unwrap().block_on(program))
        .unwrap();
}

/// Creates a client that tries the hosts from the last to the first.
fn client(bed: &Bed) -> Client {
    let issue = ["token", "issue", "--name", "program", "--role", "admin"];
    let issued = bed.host(1).jaco_json(&issue).unwrap();
    let ca = std::fs::read_to_string(bed.host(1).daemon().data().join("node/ca.crt")).unwrap();

    let hosts = bed.hosts().iter().rev();
    let addresses: Vec<_> = hosts
        .map(|host| format!("{}:7000", host.address()))
        .collect();
    Client::remote(
        &addresses,
        Trust::Certificate(&ca),
        issued["token"].as_str().unwrap(),
    )
    .unwrap()
}

fn named(name: &str) -> NameRequest {
    NameRequest {
        name: name.to_owned(),
        consistent: false,
    }
}

fn without_replicas(bed: &Bed, image: &str) -> Bundle {
    let image = bed.image(image);
    Bundle {
        jaco: "deployment: shop".to_owned(),
        compose: format!("services: {{web: {{image: '{image}', deploy: {{replicas: 0}}}}}}"),
        ..Bundle::default()
    }
}

#[test]
fn client_repeats_writes_and_leaves_an_isolated_node() {
    let bed = bed("library", 3);
    bed.form_cluster().unwrap();
    poll_until(SOON, "all nodes vote", || voters(&bed) == Some(3)).unwrap();

    run_on(bed.host(1), async {
        let remote = client(&bed);
        let local = Client::local(bed.host(1).daemon().socket());

        let writes = async |client: Client| {
            client.create_network(named("shared")).await?;
            client.remove_network(named("shared")).await?;
            client.create_network(named("shared")).await?;
            client.networks(ReadRequest { consistent: true }).await
        };
        assert_eq!(local.retry(writes).await.unwrap().networks.len(), 1);

        // The third node has the first revision and serves the API, but never gets the second one.
        local.deploy(without_replicas(&bed, "web:1")).await.unwrap();
        let third = bed.host(3);
        poll_ok(SOON, "it is replicated", || {
            third.jaco_text(&["status", "shop"])
        })
        .unwrap();
        third.namespace().nft(BLOCK_RAFT).unwrap();

        let applied = local.deploy(without_replicas(&bed, "web:2")).await.unwrap();
        let follow = || timeout(SOON, remote.follow_rollout(&applied, |_| {}));
        follow().await.unwrap().unwrap();

        let delete = async |client: Client| client.delete(named("shop")).await;
        remote.retry(delete).await.unwrap();
        let ended = follow().await.unwrap();
        assert_matches!(ended, Err(RolloutError::Superseded(_)));
    });
}

#[test]
fn daemon_restarts_inside_its_program() {
    let bed = bed("embedded", 1);
    let host = bed.host(1);
    host.write_config(&[("metrics_addr", json!("127.0.0.1:9100"))])
        .unwrap();
    bed.form_cluster().unwrap();

    let mut environment = environment();
    environment.state_key = Some(host.daemon().state_key());
    let config = config::load(Some(&host.daemon().config_file()), &environment).unwrap();
    let start = || Daemon::start(ports(&config), config.clone());

    run_on(host, async {
        let client = client(&bed);
        host.stop_daemon().unwrap();

        // A start that fails has already opened the log.
        let taken = TcpListener::bind((host.address(), 7001)).unwrap();
        assert!(start().await.is_err());
        drop(taken);

        let mut open_streams = Vec::new();
        for network in ["shut-down", "dropped", "last"] {
            let daemon = start().await.unwrap();
            daemon.ready().await;

            let create = async |client: Client| client.create_network(named(network)).await;
            client.retry(create).await.unwrap();
            open_streams.push(
                client
                    .watch_reports(StatusRequest::default())
                    .await
                    .unwrap(),
            );

            if network == "shut-down" {
                daemon.shut_down().await;
            }
        }

        poll_ok(SOON, "no port is open", || {
            let listeners = host.run(std::process::Command::new("ss").arg("-Hlntu"))?;
            anyhow::ensure!(listeners.stdout.is_empty(), "{listeners:?}");
            Ok(())
        })
        .unwrap();
    });
}
