//! Contexts: a line is parsed exactly or rejected, and commands connect to the intended daemon.

use jaco_core::cluster::node::NodeStatus;
use jaco_core::context::{
    Access, Claim, ContextRow, Named, Remote, Target, addresses, is_member, listed, target,
};
use jaco_core::error::ErrorCode;
use jaco_core::health::view::cluster::{ClusterStatus, MemberRow, Suffrage};
use jaco_core::id::NodeName;
use proptest::prelude::*;

const CA: &str = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";

fn address() -> impl Strategy<Value = String> {
    let host = prop_oneof![
        "[a-z0-9]{1,8}(\\.[a-z0-9]{1,8}){0,3}",
        any::<std::net::Ipv4Addr>().prop_map(|it| it.to_string()),
        any::<std::net::Ipv6Addr>().prop_map(|it| format!("[{it}]")),
    ];
    (host, 1_u16..).prop_map(|(host, port)| format!("{host}:{port}"))
}

fn access() -> impl Strategy<Value = Access> {
    let addresses = prop::collection::vec(address(), 1..6);
    let hex = "[0-9a-f]{64}";
    let ca_cert = prop::option::of(Just(CA.to_owned()));
    (addresses, hex, hex, ca_cert).prop_map(|(addresses, ca_hash, token, ca_cert)| Access {
        addresses,
        ca_hash,
        ca_cert,
        token: token.into(),
    })
}

proptest! {
    #[test]
    fn context_round_trips(access in access()) {
        let remote = Remote::Api(access.clone());
        prop_assert_eq!(&Remote::parse(&remote.file()).unwrap(), &remote);
        let line = remote.line();
        prop_assert_eq!(line.split_whitespace().count(), 1);
        let without = Remote::Api(Access { ca_cert: None, ..access });
        prop_assert_eq!(Remote::parse(&format!(" {}\r\n", &*line)).unwrap(), without);
        let reported = format!("{remote:?} {:?}", remote.addresses());
        prop_assert!(!reported.contains(&line[80..140]), "the token leaked: {}", reported);
    }

    /// The line is truncated or has one character changed.
    #[test]
    fn damaged_line_is_rejected_with_advice(
        access in access(), at in any::<prop::sample::Index>(), other in "[ -~]",
    ) {
        let line = Remote::Api(access).line();
        let at = at.index(line.len());
        let changed = format!("{}{other}{}", &line[..at], &line[at + 1..]);
        for damaged in [&line[..at], &line[at + 1..], &changed] {
            if damaged != &*line {
                let error = Remote::parse(damaged).unwrap_err();
                prop_assert_eq!(error.code, ErrorCode::ValidationFailed);
                prop_assert!(error.message.contains("jaco context export"), "{}", error);
            }
        }
    }

    #[test]
    fn parsing_never_panics(
        text in prop_oneof![any::<String>(), "(jaco|ssh)://[a-f0-9@:,/é\\[\\]]*"],
    ) {
        let _ = Remote::parse(&text);
    }
}

#[test]
fn ssh_address_cannot_inject_options_or_shell() {
    for good in [
        "ssh://node-1",
        "ssh://deploy@node-1.example:2222",
        "ssh://root@[fd00::1]:22",
        "ssh://10.99.0.1",
        "ssh://root@node-1,ssh://root@node-2:2222",
    ] {
        let remote = Remote::parse(&format!("{good}\n")).unwrap();
        assert_eq!(
            remote,
            Remote::Ssh(good.split(',').map(str::to_owned).collect())
        );
        assert_eq!(Remote::parse(&remote.file()).unwrap(), remote);
    }
    for bad in [
        "ssh://",
        "ssh://-oProxyCommand=sh",
        "ssh://a@-oProxyCommand=sh",
        "ssh://-l@host",
        "ssh://host;reboot",
        "ssh://host:0",
        "ssh://host:99999",
        "ssh://a b",
        "ssh://host/path",
        "ssh://@host",
        "ssh://node-1,",
        "ssh://node-1,-oProxyCommand=sh",
    ] {
        let refused = Remote::parse(bad).unwrap_err();
        assert!(
            refused.message.contains("ssh://[user@]host[:port]"),
            "{bad}"
        );
    }
}

#[test]
fn target_precedence_is_flag_env_local_context() {
    let text = |text: &str| Some(text.to_owned());
    let named = |words: [Option<&str>; 4]| {
        let [server, line, context, socket] = words.map(|word| word.map(str::to_owned));
        Named {
            server,
            line,
            context,
            socket,
        }
    };
    let none = [None; 4];
    let all = [Some("a:7000"), Some("line"), Some("prod"), Some("/s")];
    let socket = [None, None, None, all[3]];
    let context = [None, None, all[2], all[3]];
    let line = [None, all[1], all[2], all[3]];
    let server = Target::Server("a:7000".to_owned());
    let with_line = |line: &str| Target::Line(line.to_owned().into());
    let prod = Target::Context("prod".to_owned());
    let named_socket = Target::Socket("/s".to_owned());
    let (here, home) = (text("/run/jaco.sock"), text("home"));
    let (own, current) = (Target::Socket, Target::Context);
    for (flags, variables, local, kept, wanted) in [
        (none, none, &None, &None, None),
        (none, none, &None, &home, home.clone().map(current)),
        (none, none, &here, &home, here.clone().map(own)),
        (none, socket, &here, &home, Some(named_socket.clone())),
        (none, context, &here, &home, Some(prod.clone())),
        (none, line, &here, &home, Some(with_line("line"))),
        // An empty variable stands for a CI secret that was not provided.
        (
            none,
            [None, Some(""), None, None],
            &here,
            &home,
            Some(with_line("")),
        ),
        (none, all, &here, &home, Some(server.clone())),
        (socket, all, &here, &home, Some(named_socket)),
        (context, all, &here, &home, Some(prod)),
        (all, socket, &None, &None, Some(server)),
    ] {
        let chosen = target(named(flags), named(variables), local.clone(), kept.clone());
        assert_eq!(chosen, wanted, "{flags:?} {variables:?} {local:?} {kept:?}");
    }
}

#[test]
fn reachable_members_are_tried_first() {
    let node = |name: &str, status| MemberRow {
        hostname: NodeName::new(name),
        address: format!("{name}:7000"),
        status,
        suffrage: Suffrage::Voter,
    };
    let status = ClusterStatus {
        nodes: vec![
            node("a", NodeStatus::Unreachable),
            node("b", NodeStatus::Draining),
            node("c", NodeStatus::Ready),
        ],
        ..ClusterStatus::default()
    };
    assert_eq!(addresses(&status), ["b:7000", "c:7000", "a:7000"]);
}

proptest! {
    /// Hosts 0 to 2 have just joined the cluster. Each other host is in the same cluster, in
    /// another one, or down.
    #[test]
    fn context_is_claimed_by_the_cluster_of_its_hosts(
        named in prop::collection::btree_set(0_usize..8, 1..6),
        known in prop::collection::vec(prop::option::of(any::<bool>()), 8),
        current in any::<bool>(),
        through_ssh in any::<bool>(),
    ) {
        let scheme = if through_ssh { "ssh://" } else { "" };
        let url = |host: &usize| format!("{scheme}host-{host}");
        let hosts = [0, 1, 2].map(|host| url(&host));
        let addresses = named.iter().map(url).collect();
        let row = ContextRow { name: "prod".to_owned(), current, addresses };
        let is_named = named.first() < Some(&3);
        let others: Vec<usize> = named.iter().copied().filter(|host| *host > 2).collect();
        let Some(asked) = row.other_hosts(&hosts) else {
            prop_assert!(!through_ssh || !(is_named || current));
            return Ok(());
        };
        prop_assert!(through_ssh && (is_named || current));
        prop_assert_eq!(asked, others.iter().map(url).collect::<Vec<_>>());
        let actual: Vec<_> = others.iter().map(|host| known[*host]).collect();
        let another = actual.contains(&Some(false));
        let same = !another && (is_named || actual.contains(&Some(true)));
        let claim = row.claim(&hosts, &actual);
        prop_assert_eq!(claim == Claim::SameCluster, same);
        prop_assert_eq!(claim == Claim::HostsLeft, another && is_named);
    }
}

#[test]
fn server_list_matches_members_by_address_or_name() {
    assert_eq!(listed("a:7000, b:7000,"), ["a:7000", "b:7000"]);
    let member = MemberRow {
        hostname: NodeName::new("node-1"),
        address: "10.0.0.1:7000".to_owned(),
        status: NodeStatus::Ready,
        suffrage: Suffrage::Voter,
    };
    let status = ClusterStatus {
        nodes: vec![member],
        ..ClusterStatus::default()
    };
    for (address, expected) in [
        ("10.0.0.1:7000", true),
        ("node-1:7000", true),
        ("node-1:7001", false),
        ("node-2:7000", false),
        ("node-1", false),
    ] {
        assert_eq!(is_member(&status, address), expected, "{address}");
    }
}
