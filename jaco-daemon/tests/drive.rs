//! The drivers, which bring a machine to the desired state and keep it there.

use jaco_core::ports::Firewall;
use jaco_testkit::fakes::Behaviour;

use crate::support::{Shop, deploy, pass_a_minute};

#[tokio::test(start_paused = true)]
async fn deployment_gets_a_bridge_names_and_a_route() {
    let (shop, _daemon) = Shop::running().await;
    let machine = &shop.machine;

    assert_eq!(machine.bridges.bridges().len(), 1);
    assert_eq!(machine.dns.listening().len(), 1);
    assert!(machine.ingress.table().unwrap().needs_http());
    assert_ne!(machine.network.observe().await.unwrap(), Default::default());
}

#[tokio::test(start_paused = true)]
async fn update_replaces_the_container() {
    let (shop, daemon) = Shop::running().await;
    let before = shop.containers().await;

    shop.machine.runtime.publish("web:2", Behaviour::Runs);
    deploy(&daemon, "web:2").await;
    shop.wait_for_revision(2).await;

    let after = shop.containers().await;
    assert_eq!(after.len(), 1);
    assert_ne!(after, before);
}

#[tokio::test(start_paused = true)]
async fn crashing_update_keeps_the_old_container() {
    let (shop, daemon) = Shop::running().await;
    let before = shop.containers().await;

    shop.machine.runtime.publish("web:2", Behaviour::Ends(1));
    deploy(&daemon, "web:2").await;

    // The rollback is the third revision.
    shop.wait_until(async || {
        shop.machine.state().deployments["shop"]
            .revisions
            .contains_key(&3)
    })
    .await;
    shop.wait_until(async || shop.containers().await == before)
        .await;
}

#[tokio::test(start_paused = true)]
async fn vanished_container_is_created_again() {
    let (shop, _daemon) = Shop::running().await;

    shop.machine.runtime.vanish("shop-web-1");
    assert!(shop.containers().await.is_empty());

    shop.wait_until(async || shop.containers().await.len() == 1)
        .await;
}

#[tokio::test(start_paused = true)]
async fn container_outlasts_an_unreachable_engine() {
    let (shop, _daemon) = Shop::running().await;
    let before = shop.containers().await;

    shop.machine.runtime.set_reachable(false);
    pass_a_minute().await;
    shop.machine.runtime.set_reachable(true);
    pass_a_minute().await;

    assert_eq!(shop.containers().await, before);
}
