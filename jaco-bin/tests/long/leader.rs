//! A leader crash in the middle of a rollout.

use jaco_testkit::soak::leader::{Case, Order, RolloutPhase, Rollouts, prepare};

use crate::support::bed;

/// Kills the leader once at each point, with the update order that is harder to get right there.
/// `make soak NAME=leader-kills` covers the other combinations.
#[test]
fn rollout_survives_leader_crash() {
    let bed = bed("leader", 3);
    prepare(&bed).unwrap();
    let mut rollouts = Rollouts::new(&bed).unwrap();
    for (order, phase, replica) in [
        (Order::StartFirst, RolloutPhase::Placed, 0),
        (Order::StartFirst, RolloutPhase::Barrier, 1),
        (Order::StartFirst, RolloutPhase::Monitor, 2),
        (Order::StopFirst, RolloutPhase::Stopping, 0),
        (Order::StopFirst, RolloutPhase::Started, 1),
        (Order::StopFirst, RolloutPhase::RollingBack, 0),
    ] {
        let case = Case {
            order,
            phase,
            replica,
        };
        if let Err(error) = rollouts.disturb(case) {
            panic!("{case}: {error:#}");
        }
    }
}
