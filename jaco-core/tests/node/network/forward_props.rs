//! The DNS forwarder's policy: upstream selection, ordering and handling of answers.

use std::net::IpAddr;
use std::time::Duration;

use jaco_core::cluster::addresses::Pool;
use jaco_core::discovery::forward::{
    FAILED_UPSTREAM_PENALTY, ForwardOutcome, MAX_CACHE_TTL_SECONDS, Next, after, kept_for, order,
    should_deprioritise, upstreams,
};
use jaco_core::error::ErrorCode;
use proptest::prelude::*;

fn pool() -> Pool {
    Pool::parse("10.244.0.0/16").unwrap()
}

fn from_file(text: &str) -> (Vec<String>, Vec<String>) {
    let upstreams = upstreams(&[], text, pool()).unwrap();
    let addresses = upstreams.addresses.iter().map(IpAddr::to_string);
    (addresses.collect(), upstreams.warnings)
}

fn refused(forwarders: &[&str]) -> String {
    let forwarders: Vec<_> = forwarders.iter().map(|text| (*text).to_owned()).collect();
    let error = upstreams(&forwarders, "nameserver 9.9.9.9", pool()).unwrap_err();
    assert_eq!(error.code, ErrorCode::ConfigInvalid);
    error.message
}

#[test]
fn regression_looping_forwarder_is_rejected() {
    assert_eq!(
        refused(&["127.0.0.11"]),
        "dns.forwarders[0]: 127.0.0.11 is docker's embedded resolver; configuring it as an \
         upstream would create a forwarding loop"
    );
    assert_eq!(
        refused(&["9.9.9.9", "10.244.7.1"]),
        "dns.forwarders[1]: 10.244.7.1 is a gateway of the pool; configuring it as an upstream \
         would create a forwarding loop"
    );
    for disguised in ["::ffff:127.0.0.11", "::ffff:10.244.0.1"] {
        assert!(refused(&[disguised]).contains("forwarding loop"));
    }
    assert_eq!(
        refused(&["dns.example.com"]),
        "dns.forwarders[0]: \"dns.example.com\" is not an IP address"
    );
}

#[test]
fn configured_forwarders_override_resolv_conf() {
    let forwarders = ["10.244.7.2".to_owned(), "::1".to_owned()];
    let upstreams = upstreams(&forwarders, "nameserver 9.9.9.9", pool()).unwrap();
    let expected: [IpAddr; 2] = ["10.244.7.2".parse().unwrap(), "::1".parse().unwrap()];
    assert_eq!(upstreams.addresses, expected);
    assert!(upstreams.warnings.is_empty());
}

#[test]
fn forwarder_can_have_a_port() {
    let forwarders = ["192.0.2.7:5353", "[::1]:54", "9.9.9.9"].map(str::to_owned);
    let upstreams = upstreams(&forwarders, "", pool()).unwrap();
    let servers = upstreams.servers.iter().map(ToString::to_string);
    assert_eq!(
        servers.collect::<Vec<_>>(),
        ["192.0.2.7:5353", "[::1]:54", "9.9.9.9:53"]
    );
    assert!(refused(&["127.0.0.11:53"]).contains("forwarding loop"));
}

#[test]
fn host_nameservers_are_used_in_order() {
    let text = "# resolv\nsearch example.com\nnameserver 192.0.2.7\n\tnameserver ::1 # note\n\
                nameserver 192.0.2.7\noptions ndots:2\nnameserver\nnameserver 127.0.0.53\n";
    let (addresses, warnings) = from_file(text);
    assert_eq!(addresses, ["192.0.2.7", "::1", "127.0.0.53"]);
    assert!(warnings.is_empty(), "{warnings:?}");
}

#[test]
fn looping_nameservers_are_skipped_with_a_warning() {
    let (addresses, warnings) = from_file(
        "nameserver 127.0.0.11\nnameserver 10.244.3.1\nnameserver fe80::1%eth0\n\
                   nameserver 192.0.2.7\n",
    );
    assert_eq!(addresses, ["192.0.2.7"]);
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    for (warning, word) in warnings
        .iter()
        .zip(["127.0.0.11", "10.244.3.1", "fe80::1%eth0"])
    {
        assert!(warning.contains(word), "{warning}");
    }
}

#[test]
fn regression_no_upstreams_warns_once() {
    for text in ["", "search example.com\n", "# nameserver 192.0.2.7"] {
        let (addresses, warnings) = from_file(text);
        assert!(addresses.is_empty());
        assert_eq!(warnings, ["dns: no upstream resolvers configured"]);
    }
}

#[test]
fn only_final_answer_ends_the_search() {
    for code in 0..24 {
        let expected = match code {
            0 | 3 => Next::Final,
            _ => Next::NextUpstream,
        };
        assert_eq!(after(ForwardOutcome::Answered(code)), expected, "{code}");
        assert!(!should_deprioritise(ForwardOutcome::Answered(code)));
    }
    assert_eq!(after(ForwardOutcome::Failed), Next::NextUpstream);
    assert_eq!(after(ForwardOutcome::Truncated), Next::OverTcp);
    assert!(should_deprioritise(ForwardOutcome::Failed));
}

proptest! {
    #[test]
    fn recently_failed_upstreams_are_tried_last(
        failed in prop::collection::vec(prop::option::of(0..10_000_u64), 0..6),
    ) {
        let failed: Vec<_> = failed.iter().map(|ago| ago.map(Duration::from_millis)).collect();
        let order = order(&failed);
        let late = |at: usize| failed[at].is_some_and(|ago| ago < FAILED_UPSTREAM_PENALTY);
        let (first, last): (Vec<_>, Vec<_>) = (0..failed.len()).partition(|&at| !late(at));
        prop_assert_eq!(order, [first, last].concat());
    }

    #[test]
    fn answer_is_cached_for_shortest_ttl_up_to_a_cap(
        answers in prop::collection::vec(0..1_000_u32, 0..5),
        denial in prop::option::of(0..1_000_u32),
    ) {
        let kept = kept_for(answers.iter().copied(), denial);
        prop_assert!(kept <= MAX_CACHE_TTL_SECONDS);
        prop_assert!(answers.iter().chain(&denial).all(|ttl| kept <= *ttl));
        let shortest = answers.iter().chain(&denial).min();
        prop_assert_eq!(kept, shortest.map_or(0, |ttl| *ttl.min(&MAX_CACHE_TTL_SECONDS)));
    }

    #[test]
    fn parsing_resolv_conf_never_panics(text in "(nameserver|search|[0-9.:%a-f \n#]){0,30}") {
        let found = upstreams(&[], &text, pool()).unwrap();
        prop_assert!(!found.addresses.is_empty() || !found.warnings.is_empty());
    }
}
