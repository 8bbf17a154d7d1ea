//! Starting and stopping a daemon inside a program.

use jaco_core::error::ErrorCode;
use jaco_daemon::{Daemon, StopReason};
use jaco_testkit::fakes::FakeMachine;
use tokio::runtime::Handle;

use crate::support::{Shop, pass_a_minute};

#[tokio::test(start_paused = true)]
async fn next_daemon_keeps_the_containers() {
    let (shop, daemon) = Shop::running().await;
    let containers = shop.containers().await;
    daemon.shut_down().await;

    let daemon = shop.start_daemon().await;
    daemon.ready().await;
    pass_a_minute().await;

    assert!(daemon.control_plane().state(true).await.is_ok());
    assert_eq!(shop.containers().await, containers);
}

#[tokio::test(start_paused = true)]
async fn dropped_daemon_leaves_no_task() {
    let (_shop, daemon) = Shop::running().await;

    drop(daemon);
    pass_a_minute().await;

    assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
}

#[tokio::test(start_paused = true)]
async fn full_disk_refuses_calls_and_keeps_the_routes() {
    let (shop, daemon) = Shop::running().await;
    daemon.shut_down().await;
    let published = shop.machine.ingress.tables().len();

    shop.machine.disk.fill();
    let daemon = shop.start_daemon().await;
    pass_a_minute().await;

    let refusal = daemon.control_plane().state(false).await.unwrap_err();
    assert_eq!(refusal.code, ErrorCode::StorageFailed);
    assert!(shop.machine.ingress.tables()[published].needs_http());

    shop.machine.disk.free();
    assert_eq!(daemon.supervise(|| {}).await, StopReason::DiskRecovered);
}

#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_methods, reason = "the test plants the file")]
async fn key_of_an_interrupted_removal_is_discarded() {
    let directory = tempfile::tempdir().unwrap();
    let config = FakeMachine::config(directory.path());
    let key = config.data_dir.join("mesh.key");
    let daemon = Daemon::start(FakeMachine::default().ports(), config)
        .await
        .unwrap();

    let of_former_cluster = "ab".repeat(60);
    std::fs::write(&key, &of_former_cluster).unwrap();
    daemon
        .control_plane()
        .form("next".to_owned())
        .await
        .unwrap();

    assert_ne!(std::fs::read_to_string(key).unwrap(), of_former_cluster);
}
