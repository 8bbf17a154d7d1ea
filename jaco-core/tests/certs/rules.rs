//! Rules for which certificates are ordered, with which account, and when they are renewed or
//! removed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::certs::{AccountKey, CertStep, Environment, Issued, Renewal, Stage};
use jaco_core::error::ErrorCode;
use jaco_core::id::{DeploymentName, Domain, NodeName, ServiceName};
use jaco_core::ingress;
use jaco_core::ingress::certs::{
    CertAction, CertSettings, Leaf, PRODUCTION, Probed, STAGING, StagingOutage, after_redirect,
    check, expiring, is_conclusive, is_redirect_to_https, plan, probe_answer, renew_at, retries,
    retry_after, substitute_account, verdict, wake,
};
use jaco_core::ingress::view::cert;
use jaco_core::ports::certificate_authority::Refusal;
use jaco_core::status::overview::status;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::Cluster;

use super::support::{
    DAY, MINUTE, answer, certificate, domain, events, failed, issue, planned, register, settings,
    shop, spec, step,
};

#[test]
fn renews_at_two_thirds_or_in_the_ca_window() {
    let mut cluster = shop();
    issue(&mut cluster, &settings());
    let served = certificate(&cluster).served.clone().unwrap();
    let due = served.not_before + DAY * 60;
    cluster.now = due - MINUTE;
    assert!(renews(&cluster).is_none());
    cluster.now = due;
    assert_eq!(renews(&cluster), Some(Environment::Prod));
    // The CA's window overrides the default.
    let window = (served.not_before + DAY * 20, served.not_before + DAY * 21);
    let after = certificate(&cluster).steps;
    let renewal = Renewal {
        window: Some(window),
        ask_at: Some(served.not_after),
    };
    step(&mut cluster, after, CertStep::Renewal(renewal));
    cluster.now = window.0 - MINUTE;
    assert!(renews(&cluster).is_none());
    cluster.now = window.1;
    assert_eq!(renews(&cluster), Some(Environment::Prod));
    issue(&mut cluster, &settings());
    assert_eq!(events(&cluster, EventType::CertificateRenewed), ["prod"]);
    assert!(certificate(&cluster).renewed_at.is_some());
}

fn renews(cluster: &Cluster) -> Option<Environment> {
    let mut planned = planned(cluster, &settings()).into_iter();
    planned.find_map(|action| match action {
        CertAction::Order { environment, .. } => Some(environment),
        _ => None,
    })
}

#[test]
fn overdue_renewal_is_reported_before_expiry() {
    let mut cluster = shop();
    issue(&mut cluster, &settings());
    let served = certificate(&cluster).served.clone().unwrap();
    let reported = |cluster: &Cluster| expiring(&cluster.state, cluster.now);
    let overdue = served.not_before + DAY * 70;
    // The warning starts ten days after the renewal date.
    cluster.now = overdue - MINUTE;
    assert_eq!(reported(&cluster), []);
    assert_eq!(wake(&cluster.state, cluster.now), Some(overdue));
    for (day, left) in [(70, 20), (80, 10), (89, 1)] {
        cluster.now = served.not_before + DAY * day;
        let expiring = reported(&cluster).remove(0);
        assert_eq!((expiring.domain, expiring.days), (domain(), left));
        let start = format!("expires in {left} days, at {}; ", served.not_after);
        assert!(expiring.reason.starts_with(&start), "{}", expiring.reason);
        assert!(expiring.reason.contains("renewal has been overdue since"));
    }
    // The warning includes the failure, and `jaco status` shows it too.
    let after = certificate(&cluster).steps;
    step(&mut cluster, after, failed(Environment::Prod, None));
    assert!(reported(&cluster).remove(0).reason.ends_with("; order: no"));
    let row = cert::list(&cluster.state).certs.remove(0);
    assert!(row.warning.unwrap().starts_with("expires in "));
    cluster.now = cluster.now + MINUTE * 60;
    issue(&mut cluster, &settings());
    assert_eq!(reported(&cluster), []);
    assert_eq!(cert::list(&cluster.state).certs.remove(0).warning, None);
}

#[test]
fn preflight_retries_until_timeout() {
    let seconds = std::time::Duration::from_secs;
    assert!(retry_after(seconds(0)).is_some() && retry_after(seconds(9)).is_some());
    assert_eq!(retry_after(seconds(10)), None);
}

#[test]
fn expired_certificate_is_served_until_replaced() {
    let mut cluster = shop();
    issue(&mut cluster, &settings());
    cluster.now = certificate(&cluster).served.clone().unwrap().not_after;
    let off = CertSettings {
        enabled: false,
        ..settings()
    };
    let CertAction::Commit(command) = planned(&cluster, &off).remove(0) else {
        panic!("expected an expiry step");
    };
    let newest = certificate(&cluster).served.clone();
    cluster.must(command);
    assert_eq!(certificate(&cluster).served, None);
    assert_eq!(planned(&cluster, &off), []);
    let presented = |cluster: &Cluster| {
        let table = ingress::table(&cluster.state, &NodeName::new("n1"));
        table.certificates.get(&domain()).cloned()
    };
    assert_eq!(presented(&cluster), newest);
    let row = |cluster: &Cluster| cert::one(&cluster.state, &domain()).unwrap();
    assert_eq!(row(&cluster).not_after, newest.map(|it| it.not_after));
    assert!(row(&cluster).warning.unwrap().starts_with("expired at "));
    assert_eq!(row(&cluster).last_renewal_at, None);
    issue(&mut cluster, &settings());
    assert_eq!(certificate(&cluster).expired, None);
    assert_eq!(presented(&cluster), certificate(&cluster).served);
    assert_eq!(row(&cluster).last_renewal_at, Some(cluster.state.clock));
}

#[test]
fn no_actions_when_acme_is_disabled() {
    let off = CertSettings::new(false, "", "", false);
    assert_eq!(planned(&shop(), &off), []);
}

#[test]
fn routes_without_tls_need_no_certificate() {
    let mut cluster = Cluster::of(1);
    let mut plain = spec("shop", &["shop.test"]);
    plain.routes[0].tls = false;
    cluster.deploy(plain).unwrap();
    assert!(cluster.state.certs.is_empty());
    let table = ingress::table(&cluster.state, &NodeName::new("n1"));
    assert!(table.challenges.is_empty());
}

#[test]
fn staging_is_used_only_for_lets_encrypt() {
    for (ca, skip, staged) in [
        ("", false, true),
        ("", true, false),
        ("https://ca.test/dir", false, false),
    ] {
        let settings = CertSettings::new(true, ca, "", skip);
        assert_eq!(settings.staging.is_some(), staged, "{ca} {skip}");
        let CertAction::Order {
            environment,
            account,
            preflight,
            ..
        } = planned(&shop(), &settings).remove(0)
        else {
            panic!("expected an order");
        };
        assert!(preflight);
        assert_eq!(environment == Environment::Staging, staged);
        assert_eq!(account.contact, None);
    }
}

fn unavailable(now: Timestamp) -> Refusal {
    Refusal {
        retry_at: Some(now),
        ..Refusal::new(Stage::Order, "cannot connect to the CA")
    }
}

#[test]
fn staging_is_skipped_only_while_it_is_down() {
    let mut cluster = shop();
    let now = cluster.now;
    let mut outage = StagingOutage::default();

    let invalid = Refusal::new(Stage::Validation, "wrong answer");
    let limited = Refusal {
        rate_limited: true,
        ..unavailable(now)
    };
    assert!(!outage.record(Environment::Staging, &invalid, now));
    assert!(!outage.record(Environment::Staging, &limited, now));
    assert!(!outage.record(Environment::Prod, &unavailable(now), now));
    assert_eq!(outage.settings(&settings(), now), settings());

    assert!(outage.record(Environment::Staging, &unavailable(now), now));
    issue(&mut cluster, &outage.settings(&settings(), now));
    assert_eq!(events(&cluster, EventType::CertificateIssued), ["prod"]);
    assert_eq!(outage.settings(&settings(), now + MINUTE * 10), settings());
}

#[test]
fn staging_order_outlasts_only_a_brief_outage() {
    let mut cluster = shop();
    let action = planned(&cluster, &settings()).remove(0);
    let command = answer(&cluster, &action).unwrap();
    cluster.must(command);
    let order = certificate(&cluster).order.clone().unwrap();
    let refusal = unavailable(order.at);
    let mut outage = StagingOutage::default();

    assert!(!outage.record_poll(&order, &refusal, order.at + MINUTE));
    cluster.now = order.at + MINUTE * 2;
    assert!(outage.record_poll(&order, &refusal, cluster.now));

    step(&mut cluster, 1, failed(Environment::Staging, None));
    let skipping = outage.settings(&settings(), cluster.now);
    issue(&mut cluster, &skipping);
    assert_eq!(events(&cluster, EventType::CertificateIssued), ["prod"]);
}

#[test]
fn one_account_per_directory_and_contact() {
    let mut cluster = Cluster::of(1);
    cluster.deploy(spec("a", &["a.test", "a2.test"])).unwrap();
    let mut own = spec("b", &["b.test"]);
    own.acme_email = Some("b@example.com".to_owned());
    cluster.deploy(own).unwrap();
    let first = planned(&cluster, &settings());
    let contacts = first.iter().map(|action| {
        let CertAction::Register { account, .. } = action else {
            panic!("expected a registration");
        };
        account.contact.clone().unwrap()
    });
    let contacts: Vec<String> = contacts.collect();
    assert_eq!(contacts, ["ops@example.com", "b@example.com"]);
    // While the account is being registered, no other domain requests it.
    let busy: BTreeSet<Domain> = first
        .iter()
        .filter_map(CertAction::domain)
        .cloned()
        .collect();
    assert_eq!(plan(&cluster.state, &settings(), &busy, cluster.now), []);
    for action in first {
        let command = answer(&cluster, &action).unwrap();
        cluster.must(command);
    }
    let second = planned(&cluster, &settings());
    let orders = second
        .iter()
        .filter(|a| matches!(a, CertAction::Order { .. }));
    assert_eq!(orders.count(), 3);
}

#[test]
fn refused_contact_gets_another_account_of_its_ca() {
    let directory = "https://ca.test/dir";
    let key = |contact: Option<&str>| AccountKey {
        directory: directory.to_owned(),
        contact: contact.map(str::to_owned),
    };
    let wanted = key(Some("new@example.com"));
    let used = Refusal::new(Stage::Order, "the key has been used");

    for contact in [None, Some("old@example.com")] {
        let mut cluster = Cluster::of(1);
        register(&mut cluster, "https://ca.test/dir2", contact);
        assert_eq!(substitute_account(&cluster.state, &wanted, &used), None);

        register(&mut cluster, directory, contact);
        let found = substitute_account(&cluster.state, &wanted, &used);
        assert_eq!(found, Some(key(contact)));

        let down = unavailable(cluster.now);
        assert_eq!(substitute_account(&cluster.state, &wanted, &down), None);
    }
}

#[test]
fn first_registered_account_wins() {
    let mut cluster = shop();
    let account = AccountKey {
        directory: PRODUCTION.to_owned(),
        contact: None,
    };
    cluster.must(Command::AcmeAccount {
        account: account.clone(),
        credentials_sealed: "another".to_owned(),
    });
    let kept = &cluster.state.acme_accounts[&account.to_string()];
    assert_eq!(kept.credentials_sealed, "sealed");
}

#[test]
fn unknown_account_is_registered_again() {
    let mut cluster = shop();
    let account = AccountKey {
        directory: STAGING.to_owned(),
        contact: Some("ops@example.com".to_owned()),
    };
    for (credentials, gone) in [("other", false), ("sealed", true)] {
        cluster.must(Command::AcmeAccountGone {
            account: account.clone(),
            credentials_sealed: credentials.to_owned(),
        });
        let first = planned(&cluster, &settings()).remove(0);
        assert_eq!(matches!(first, CertAction::Register { .. }), gone);
    }
}

#[test]
fn certificate_lives_as_long_as_its_deployment() {
    let mut cluster = shop();
    issue(&mut cluster, &settings());
    let first = Arc::clone(certificate(&cluster));
    cluster.must(Command::Scale {
        deployment: DeploymentName::new("shop"),
        service: ServiceName::new("web"),
        replicas: 3,
    });
    assert_eq!(*certificate(&cluster), first);
    assert_eq!(planned(&cluster, &settings()), []);
    // A route that is removed and restored reuses its certificate.
    cluster.deploy(spec("shop", &[])).unwrap();
    let table = ingress::table(&cluster.state, &NodeName::new("n1"));
    assert!(table.certificates.is_empty());
    assert_eq!(planned(&cluster, &settings()), []);
    cluster.deploy(spec("shop", &["shop.test"])).unwrap();
    assert_eq!(*certificate(&cluster), first);
    assert_eq!(planned(&cluster, &settings()), []);
    cluster.must(Command::Delete {
        deployment: DeploymentName::new("shop"),
    });
    assert!(cluster.state.certs.is_empty());
}

#[test]
fn operator_can_force_immediate_renewal() {
    let mut cluster = shop();
    step(&mut cluster, 0, failed(Environment::Staging, None));
    assert_eq!(planned(&cluster, &settings()), []);
    cluster.must(Command::CertificateRenew { domain: domain() });
    assert_eq!(planned(&cluster, &settings()).len(), 1);
    let unknown = Command::CertificateRenew {
        domain: Domain::new("other.test"),
    };
    let refused = cluster.apply(unknown).unwrap_err();
    assert_eq!(refused.code, ErrorCode::RouteNotFound);
}

#[test]
fn concurrent_orders_are_limited() {
    let mut cluster = shop();
    let names: Vec<String> = (0..30).map(|n| format!("d{n}.test")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    cluster.deploy(spec("many", &names)).unwrap();
    let first = planned(&cluster, &settings());
    assert_eq!(first.len(), 8);
    let busy: BTreeSet<Domain> = first
        .iter()
        .filter_map(CertAction::domain)
        .cloned()
        .collect();
    assert_eq!(plan(&cluster.state, &settings(), &busy, cluster.now), []);
}

#[test]
fn deployments_take_turns_with_their_orders() {
    let mut cluster = shop();
    let names: Vec<String> = (0..30).map(|number| format!("d{number}.test")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    cluster.deploy(spec("many", &names)).unwrap();
    let busy = names[..7].iter().map(|&name| name.into()).collect();

    let next = plan(&cluster.state, &settings(), &busy, cluster.now);

    assert_eq!(next.len(), 1);
    assert_eq!(next[0].domain(), Some(&domain()));
}

#[test]
fn placed_order_outlasts_a_busy_ca() {
    let now = Timestamp(1_000_000);
    let pause = |retry_after: Option<Duration>| {
        let refusal = Refusal {
            rate_limited: true,
            retry_at: retry_after.map(|wait| now + wait),
            ..Refusal::new(Stage::Order, "busy")
        };
        retries::poll_pause(&refusal, now)
    };

    assert_eq!(pause(Some(Duration::ZERO)), Some(Duration::from_secs(5)));
    assert_eq!(pause(Some(2 * MINUTE)), Some(2 * MINUTE));
    assert_eq!(pause(Some(DAY)), None);
    assert_eq!(pause(None), None);
}

#[test]
fn leaf_must_be_valid_and_match_the_domain() {
    let now = Timestamp(1_000_000);
    let leaf = |names: &[&str], not_after| Leaf {
        serial: "01".to_owned(),
        not_before: Timestamp(0),
        not_after,
        names: names.iter().map(|name| (*name).to_owned()).collect(),
    };
    let later = now + DAY;
    assert_eq!(check(&leaf(&["shop.test"], later), &domain(), now), Ok(()));
    assert!(check(&leaf(&["other.test"], later), &domain(), now).is_err());
    assert!(check(&leaf(&[], later), &domain(), now).is_err());
    assert!(check(&leaf(&["shop.test"], now), &domain(), now).is_err());
}

#[test]
fn preflight_recognizes_only_this_cluster() {
    let cluster = shop();
    let ours = probe_answer(cluster.state.cluster.as_ref().unwrap());
    let answered = |status, body: &str| Probed::Answered {
        status,
        body: body.to_owned(),
    };
    let silent = Probed::Silent("connection refused".to_owned());
    assert!(is_conclusive(&answered(404, "")) && !is_conclusive(&silent));
    let address = "192.0.2.1".parse().unwrap();
    let verdict = |probed| verdict(&cluster.state, &domain(), address, &probed);
    assert_eq!(verdict(answered(200, &ours)), Ok(()));
    for other in [answered(200, "hello"), answered(404, &ours), silent] {
        let reason = verdict(other).unwrap_err();
        assert!(reason.contains("192.0.2.1"), "{reason}");
    }
}

#[test]
fn failed_preflight_is_retried_within_seconds_at_first() {
    let mut cluster = shop();

    for (after, seconds) in [(0, 5), (1, 10), (2, 20)] {
        let failure = CertStep::Failed {
            stage: Stage::Preflight,
            environment: Environment::Staging,
            reason: "shop.test has no DNS record".to_owned(),
            rate_limited: false,
            retry_at: None,
        };
        step(&mut cluster, after, failure);

        let due = cluster.now + Duration::from_secs(seconds);
        let rows = status(&cluster.state, None, None).unwrap().certs;
        assert_eq!(rows[0].next_attempt_at, Some(due));
        assert_eq!(wake(&cluster.state, cluster.now), Some(due));
        assert_eq!(renews(&cluster), None);

        cluster.now = due;
        assert_eq!(renews(&cluster), Some(Environment::Staging));
    }
}

#[test]
fn validation_that_keeps_failing_is_tried_once_a_day() {
    let mut cluster = shop();

    let mut pauses = Vec::new();
    for after in 0..49 {
        let failure = CertStep::Failed {
            stage: Stage::Validation,
            environment: Environment::Prod,
            reason: "the CA got no answer".to_owned(),
            rate_limited: false,
            retry_at: None,
        };
        step(&mut cluster, after, failure);

        let rows = status(&cluster.state, None, None).unwrap().certs;
        let due = rows[0].next_attempt_at.unwrap();
        pauses.push(due.since(cluster.now));
        cluster.now = due;
    }

    assert_eq!(pauses[46..], [MINUTE * 60, DAY, DAY]);
}

#[test]
fn short_lived_certificate_is_renewed_half_way() {
    let mut cluster = shop();
    issue(&mut cluster, &settings());
    let mut served = Issued::clone(certificate(&cluster).served.as_ref().unwrap());

    served.not_after = served.not_before + DAY * 6;

    let due = renew_at(&served, &Renewal::default());
    assert_eq!(due, served.not_before + DAY * 3);
}

#[test]
fn brief_failure_is_retried_for_half_a_minute() {
    let pauses = (1..).map_while(retries::pause);

    let seconds: Vec<u64> = pauses.map(|pause| pause.as_secs()).collect();
    assert_eq!(seconds, [1, 2, 4, 8, 15]);
}

#[test]
fn preflight_follows_only_a_redirect_to_the_same_url() {
    for (status, location, follows) in [
        (301, "https://a.test/p", true),
        (308, "https://A.test:443/p", true),
        (200, "https://a.test/p", false),
        (301, "http://a.test/p", false),
        (301, "https://www.a.test/p", false),
        (301, "https://a.test:8443/p", false),
        (302, "https://a.test/login", false),
    ] {
        assert_eq!(
            is_redirect_to_https(status, location, "a.test", "/p"),
            follows,
            "{location}"
        );
    }

    for (status, is_other_server) in [(404, true), (301, true), (502, false), (525, false)] {
        let probed = after_redirect(Probed::Answered {
            status,
            body: String::new(),
        });
        assert_eq!(is_conclusive(&probed), is_other_server, "{status}");
    }
}
