//! Scenarios that share a cluster, because they inject no fault and change no configuration.
//!
//! A scenario leaves its deployments running, so those of one cluster need different names, domains
//! and ports.

use super::cli::{contexts, mcp};
use super::containers::{rollout, runs, second_day};
use super::ingress::{ports, route_rules};
use super::network::{dns, shared};
use crate::support::bed;

#[test]
fn clients_and_names_work_on_one_host() {
    let bed = bed("onehost", 1);
    bed.form_cluster().unwrap();

    // This counts the tokens and the failed logins of the cluster.
    contexts::exported_context_grants_its_tokens_rights(&bed);
    // This must create the first bridge of the host.
    dns::regression_first_replica_on_a_bridge_resolves_names(&bed);
    dns::names_resolve_only_within_their_networks(&bed);
    second_day::steady_udp_sender_follows_an_update(&bed);
    mcp::assistant_stays_within_its_bounds(&bed);
}

#[test]
fn runs_and_secrets_work_on_two_hosts() {
    let bed = bed("runs", 2);
    bed.form_cluster().unwrap();

    // This counts the containers of the cluster.
    runs::one_off_runs_attached_and_on_schedule(&bed);
    rollout::new_secret_restarts_only_its_users(&bed);
}

#[test]
fn networks_work_on_two_hosts() {
    let bed = bed("networks", 2);
    bed.form_cluster().unwrap();

    // This loads both hosts equally, so that the peers are still spread over them.
    shared::deployments_connect_only_on_shared_networks(&bed);
    second_day::peers_find_each_other_before_they_are_healthy(&bed);
    ports::host_network_service_is_reachable_through_any_node(&bed);
}

#[test]
fn ports_and_routes_work_on_three_hosts() {
    let bed = bed("front", 3);
    bed.form_cluster().unwrap();

    ports::udp_port_works_on_every_host_and_fails_over(&bed);
    route_rules::route_rules_hold_on_every_node(&bed);
}
