//! Tests of external names: upstreams, their order and the cache.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use jaco_testkit::builders::{deployment, service};

use super::support::upstream::{absent, empty, found};
use super::support::{Rig, Upstream, addresses, question, with_edns};

const A: RecordType = RecordType::A;

fn code(reply: &Message) -> ResponseCode {
    assert!(!reply.authoritative);
    reply.response_code
}

#[test]
fn regression_external_names_time_out_in_containers() {
    let (dead, alive) = (Upstream::dead(), Upstream::with_address([192, 0, 2, 1], 60));
    let rig = Rig::new(&[dead.address, alive.address]);
    let client = rig.client("web");
    for number in 0..20 {
        let addresses = client.addresses(&format!("host{number}.example.com"));
        assert_eq!(addresses.len(), 1);
    }
    // After its first failure, the dead upstream is tried last, and the other one always answers.
    assert!(dead.asked() < 20, "asked {} times", dead.asked());
    assert_eq!(alive.asked(), 20);
}

#[test]
fn refused_tries_next_upstream_but_nxdomain_does_not() {
    for moves_on in [
        ResponseCode::ServFail,
        ResponseCode::Refused,
        ResponseCode::NotImp,
    ] {
        let (first, second) = (
            Upstream::with_code(moves_on),
            Upstream::with_address([192, 0, 2, 1], 60),
        );
        let rig = Rig::new(&[first.address, second.address]);
        assert_eq!(rig.client("web").addresses("example.com").len(), 1);
        assert_eq!((first.asked(), second.asked()), (1, 1), "{moves_on}");
        // An upstream that responded keeps its position.
        assert_eq!(rig.client("web").addresses("other.example.com").len(), 1);
        assert_eq!(first.asked(), 2, "{moves_on}");
    }
    let first = Upstream::with_code(ResponseCode::NXDomain);
    let second = Upstream::with_address([192, 0, 2, 1], 60);
    let rig = Rig::new(&[first.address, second.address]);
    let reply = rig.client("web").ask("example.com", A);
    assert_eq!(code(&reply), ResponseCode::NXDomain);
    assert_eq!(second.asked(), 0);
}

#[test]
fn service_uses_own_upstreams_and_still_resolves_peers() {
    let of_node = Upstream::with_address([192, 0, 2, 1], 60);
    let of_service = Upstream::with_address([192, 0, 2, 2], 60);
    let mut own = service(1, "b");
    own.container.dns = vec![of_service.address.ip().to_string()];
    let shop = deployment("shop", [("web", service(1, "a")), ("own", own)]);
    // Service upstreams use the responder's port, which is 53 outside tests.
    let rig = Rig::at(of_service.address.port(), [shop], &[of_node.address]);
    for _ in 0..2 {
        let answers = ["web", "own"].map(|name| rig.client(name).addresses("example.com"));
        let expected = [1, 2].map(|last| vec![Ipv4Addr::new(192, 0, 2, last)]);
        assert_eq!(answers, expected);
    }
    assert_eq!(rig.client("own").addresses("web").len(), 1);
    assert_eq!(
        (of_node.asked(), of_service.asked()),
        (1, 1),
        "each forwarder has its own cache"
    );
}

#[test]
fn closed_upstream_port_is_skipped() {
    let closed = Upstream::closed();
    let alive = Upstream::with_address([192, 0, 2, 1], 60);
    let rig = Rig::new(&[closed, alive.address]);
    assert_eq!(rig.client("web").addresses("example.com").len(), 1);
}

#[test]
fn unanswered_query_gets_servfail_not_nxdomain() {
    let dead = [Upstream::dead(), Upstream::dead()];
    let rig = Rig::new(&[dead[0].address, dead[1].address]);
    let client = rig.client("web");
    assert_eq!(code(&client.ask("example.com", A)), ResponseCode::ServFail);
    assert_eq!(code(&client.tcp("example.com", A)), ResponseCode::ServFail);
    assert!(dead.iter().all(|upstream| upstream.asked() == 2));
    assert_eq!(client.addresses("web").len(), 2);
}

#[test]
fn regression_no_upstream_resolvers() {
    let rig = Rig::new(&[]);
    let client = rig.client("web");
    assert_eq!(code(&client.ask("example.com", A)), ResponseCode::ServFail);
    assert_eq!(client.addresses("web").len(), 2);
}

#[test]
fn truncated_answer_is_retried_over_tcp() {
    let upstream = Upstream::answering(|question, over_tcp| {
        let mut answer = found(question, [192, 0, 2, 1], 60);
        answer.metadata.truncation = !over_tcp;
        if over_tcp {
            answer.answers = vec![answer.answers[0].clone(); 100];
        }
        vec![answer]
    });
    let rig = Rig::new(&[upstream.address]);
    let whole = rig.client("web").tcp("example.com", A);
    assert_eq!(whole.answers.len(), 100);
    let cut = rig.client("web").ask("example.com", A);
    assert!(cut.truncation && cut.answers.len() < 100);
    assert_eq!(
        upstream.asked(),
        2,
        "one query over UDP, one over TCP, then the cache"
    );
}

#[test]
fn cache_is_case_insensitive() {
    let upstream = Upstream::with_address([192, 0, 2, 1], 1_000);
    let rig = Rig::new(&[upstream.address]);
    for name in ["example.com", "EXAMPLE.com", "example.com"] {
        let reply = rig.client("web").ask(name, A);
        assert_eq!(addresses(&reply).len(), 1);
        assert!((900..=1_000).contains(&reply.answers[0].ttl));
        assert!(
            reply.queries[0]
                .name
                .eq_case(&question(name, A).queries[0].name)
        );
    }
    assert_eq!(upstream.asked(), 1);
    rig.client("web").ask("example.com", RecordType::MX);
    assert_eq!(upstream.asked(), 2);
}

#[test]
fn negative_answers_are_cached_for_their_soa_ttl() {
    for denial in [ResponseCode::NXDomain, ResponseCode::NoError] {
        let said = move |question: &Message, _| vec![absent(question, denial, 60)];
        let (upstream, silent) = (Upstream::answering(said), Upstream::with_code(denial));
        // An upstream that has never resolved a name is queried twice for each name.
        for (upstream, asked) in [(upstream, 2), (silent, 6)] {
            let rig = Rig::new(&[upstream.address]);
            for _ in 0..3 {
                assert_eq!(code(&rig.client("web").ask("example.com", A)), denial);
            }
            assert_eq!(upstream.asked(), asked, "{denial}");
        }
    }
    let zero = Upstream::with_address([192, 0, 2, 1], 0);
    let rig = Rig::new(&[zero.address]);
    for _ in 0..2 {
        assert_eq!(rig.client("web").addresses("example.com").len(), 1);
    }
    assert_eq!(
        zero.asked(),
        2,
        "an answer with a TTL of zero is not cached"
    );
}

#[test]
fn answer_to_different_question_is_ignored() {
    let upstream = Upstream::answering(|question, _| {
        let mut forged = found(question, [6, 6, 6, 6], 60);
        forged.metadata.id = question.id.wrapping_add(1);
        let mut other = found(question, [6, 6, 6, 6], 60);
        other.queries = vec![Query::query(Name::from_ascii("other.com.").unwrap(), A)];
        vec![forged, other, found(question, [192, 0, 2, 1], 60)]
    });
    let rig = Rig::new(&[upstream.address]);
    let found = rig.client("web").addresses("example.com");
    assert_eq!(found, [std::net::Ipv4Addr::new(192, 0, 2, 1)]);
}

#[test]
fn response_preserves_query_case() {
    let seen: Arc<Mutex<Vec<String>>> = Arc::default();
    let kept = Arc::clone(&seen);
    let upstream = Upstream::answering(move |question, _| {
        let name = question.queries[0].name.to_ascii();
        kept.lock().unwrap().push(name);
        vec![found(question, [192, 0, 2, 1], 60)]
    });
    let rig = Rig::new(&[upstream.address]);
    for number in 0..8 {
        let name = format!("Long-Name-Of-A-Host-{number}.example.com");
        let reply = rig.client("web").ask(&name, A);
        assert_eq!(addresses(&reply).len(), 1);
        // The client sees the case that it used.
        assert_eq!(reply.answers[0].name.to_ascii(), format!("{name}."));
    }
    assert_eq!(upstream.asked(), 8);
    let seen = seen.lock().unwrap();
    assert!(
        seen.iter().all(|name| *name != name.to_lowercase()),
        "{seen:?}"
    );
}

#[test]
fn case_mismatch_is_retried_once() {
    let upstream = Upstream::answering(|question, _| {
        let mut question = question.clone();
        question.queries[0].name = question.queries[0].name.to_lowercase();
        vec![found(&question, [192, 0, 2, 1], 60)]
    });
    let rig = Rig::new(&[upstream.address]);
    let name = "a-name-that-has-many-letters.example.com";
    assert_eq!(rig.client("web").addresses(name).len(), 1);
    assert_eq!(upstream.asked(), 2);
}

#[test]
fn case_sensitive_upstream_gets_original_case() {
    let upstream = Upstream::answering(|question, _| {
        let name = question.queries[0].name.to_ascii();
        if name.starts_with("a-name-with-many-many-dashes") {
            vec![found(question, [192, 0, 2, 1], 0)]
        } else {
            vec![absent(question, ResponseCode::NXDomain, 0)]
        }
    });
    let rig = Rig::new(&[upstream.address]);
    let client = rig.client("web");
    for asked in [2, 3, 4] {
        let found = client.addresses("a-name-with-many-many-dashes.example.com");
        assert_eq!((found.len(), upstream.asked()), (1, asked));
    }
}

#[test]
fn forged_answer_with_wrong_case_is_rejected() {
    // The forger knows the name and has guessed the ID and port, but not the case.
    let upstream = Upstream::answering(|question, _| {
        let mut blind = question.clone();
        blind.queries[0].name = question.queries[0].name.to_lowercase();
        let mut bare = empty(question, ResponseCode::NXDomain);
        bare.queries.clear();
        let honest = found(question, [192, 0, 2, 1], 60);
        if question.queries[0].name.eq_case(&blind.queries[0].name) {
            vec![honest]
        } else {
            vec![bare, found(&blind, [6, 6, 6, 6], 60), honest]
        }
    });
    let rig = Rig::new(&[upstream.address]);
    let found = rig
        .client("web")
        .addresses("a-name-that-has-many-letters.example.com");
    assert_eq!(found, [std::net::Ipv4Addr::new(192, 0, 2, 1)]);
}

#[test]
fn a_and_aaaa_queries_are_forwarded_concurrently() {
    let waiting: Arc<Mutex<Option<Message>>> = Arc::default();
    let kept = Arc::clone(&waiting);
    // The upstream answers the first query only after it has received the second.
    let upstream = Upstream::answering(move |question, _| {
        let mut waiting = kept.lock().unwrap();
        match waiting.take() {
            None => {
                *waiting = Some(question.clone());
                Vec::new()
            }
            Some(_) => vec![found(question, [192, 0, 2, 1], 60)],
        }
    });
    let rig = Rig::new(&[upstream.address]);
    let client = rig.client("web");
    let questions = [A, RecordType::AAAA].map(|kind| question("example.com", kind));
    for question in &questions {
        client.send(&question.to_vec().unwrap());
    }
    assert_eq!(
        code(&client.receive(questions[1].id)),
        ResponseCode::NoError
    );
}

#[test]
fn replica_names_are_never_forwarded() {
    let upstream = Upstream::with_address([192, 0, 2, 1], 60);
    let rig = Rig::of(
        [
            deployment("shop", [("web", service(1, "a"))]),
            deployment("blog", [("api", service(1, "a"))]),
        ],
        &[upstream.address],
    );
    let names = [
        "web",
        "api",
        "nobody",
        "web.blog.jaco.internal",
        "jaco.internal",
    ];
    for name in names.into_iter().chain(["1.1.77.127.in-addr.arpa"]) {
        for kind in [A, RecordType::AAAA, RecordType::PTR, RecordType::SOA] {
            if kind != RecordType::PTR && name.ends_with("arpa") {
                continue;
            }
            rig.client("web").ask(name, kind);
        }
    }
    assert_eq!(upstream.asked(), 0);
}

#[test]
fn queries_are_limited_per_container() {
    let upstream = Upstream::answering(|question, _| {
        let name = question.queries[0].name.to_ascii();
        if name.starts_with("stuck") {
            Vec::new()
        } else {
            vec![found(question, [192, 0, 2, 1], 60)]
        }
    });
    let rig = Rig::of(
        [deployment(
            "shop",
            [("web", service(1, "a")), ("api", service(1, "a"))],
        )],
        &[upstream.address],
    );
    let (attacker, other) = (rig.client("web"), rig.client("api"));
    for number in 0..600 {
        let stuck = question(&format!("stuck{number}.example.com"), A);
        attacker.send(&stuck.to_vec().unwrap());
        if number % 50 == 0 {
            let name = format!("good{number}.example.com");
            assert_eq!(other.addresses(&name).len(), 1);
        }
    }
    // Most of the queries never reached the upstream.
    assert!(upstream.asked() < 600, "asked {} times", upstream.asked());
}

#[test]
fn identical_concurrent_queries_are_merged() {
    let upstream = Upstream::answering(|question, _| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        vec![found(question, [192, 0, 2, 1], 0)]
    });
    let rig = Rig::new(&[upstream.address]);
    let client = rig.client("web");
    let questions: Vec<Message> = (0..40).map(|_| question("same.example.com", A)).collect();
    for question in &questions {
        client.send(&question.to_vec().unwrap());
    }
    let mut answered = std::collections::BTreeSet::new();
    while answered.len() < questions.len() {
        let reply = client.receive_any();
        assert_eq!(addresses(&reply).len(), 1);
        answered.insert(reply.id);
    }
    assert!(upstream.asked() <= 2, "asked {} times", upstream.asked());
}

#[test]
fn upstream_without_edns_is_retried_without_it() {
    let upstream = Upstream::answering(|question, _| {
        if question.edns.is_some() {
            vec![empty(question, ResponseCode::FormErr)]
        } else {
            vec![found(question, [192, 0, 2, 1], 60)]
        }
    });
    let rig = Rig::new(&[upstream.address]);
    let asked = with_edns(question("old.example.com", A), 1_232);
    let reply = rig.client("web").exchange(&asked);
    assert_eq!(addresses(&reply).len(), 1);
    assert_eq!(upstream.asked(), 2);
}
