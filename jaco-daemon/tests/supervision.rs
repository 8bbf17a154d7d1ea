//! Injects a panic and a hang into each loop.

use jaco_core::node::health::supervision::Crash;
use jaco_daemon::StopReason;
use jaco_testkit::bed::{self, SOON};
use tokio::time::timeout;

use crate::support::{Shop, pass_a_minute};

#[tokio::test(start_paused = true)]
async fn panic_of_any_loop_restarts_only_the_daemon() {
    crash_each_loop("panic", Crash::Panicked).await;
}

#[tokio::test(start_paused = true)]
async fn hang_of_any_loop_restarts_only_the_daemon() {
    crash_each_loop("hang", Crash::Hung).await;
}

async fn crash_each_loop(fault: &str, cause: Crash) {
    let (shop, mut daemon) = Shop::running().await;
    let containers = shop.containers().await;

    // A fake machine has no git, and so no `sources` loop. A test cluster crashes that one.
    let loops = bed::Daemon::LOOPS
        .iter()
        .copied()
        .filter(|name| *name != "sources");

    for name in loops {
        shop.inject_fault(name, fault);
        let reason = timeout(SOON, daemon.supervise(|| {})).await;
        assert_eq!(reason, Ok(StopReason::LoopCrashed), "{name}");

        daemon.shut_down().await;
        daemon = shop.start_daemon().await;

        let counts = daemon.supervisor().status().crashes()[name].counts.clone();
        assert_eq!(counts, [(cause, 1)].into(), "{name}");

        let expected = format!("the {name} loop {} at", cause.as_str());
        shop.wait_until(async || reported_problems(&shop).contains(&expected))
            .await;
    }

    pass_a_minute().await;
    assert_eq!(shop.containers().await, containers);
}

/// Returns the problems of the node that `jaco doctor` would print.
fn reported_problems(shop: &Shop) -> String {
    let state = shop.machine.state();
    let reports = state.nodes.values().filter_map(|node| node.report.as_ref());

    reports
        .flat_map(|report| report.host.values())
        .map(|host| host.problem.clone())
        .collect()
}
