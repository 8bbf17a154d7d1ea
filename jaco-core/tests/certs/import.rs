//! Rules for imported certificates: acceptance, precedence, warnings and removal.

use std::collections::BTreeSet;
use std::sync::Arc;

use jaco_core::access::{Rights, Role};
use jaco_core::cluster::Command;
use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::certs::{CertState, ImportedCertificate};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::health::doctor;
use jaco_core::id::{Domain, NodeName};
use jaco_core::ingress;
use jaco_core::ingress::certs::import::{accept, covering};
use jaco_core::ingress::certs::{CertAction, Leaf, expiring, wake};
use jaco_core::ingress::view::cert;
use jaco_core::members::keys;
use jaco_core::members::view::keys::NodeExposure;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::Cluster;

use super::support::{
    DAY, MINUTE, answer, certificate, domain, issue, planned, settings, shop, spec, state,
};

fn leaf(now: Timestamp, serial: &str, names: &[&str]) -> Leaf {
    Leaf {
        serial: serial.to_owned(),
        not_before: now,
        not_after: now + DAY * 365,
        names: names.iter().map(ToString::to_string).collect(),
    }
}

fn import(cluster: &mut Cluster, serial: &str, names: &[&str]) {
    let leaf = leaf(cluster.now, serial, names);
    let names = accept(&leaf, cluster.now).unwrap();
    let imported = ImportedCertificate::new(names, leaf, "chain".into(), "sealed".into());
    cluster.must(Command::CertificateImport(imported));
}

fn remove(name: &str) -> Command {
    Command::CertificateRemove { name: name.into() }
}

/// Returns the name and serial number of each certificate in the route table.
fn served(cluster: &Cluster) -> Vec<String> {
    let table = ingress::table(&cluster.state, &NodeName::new("n1"));
    let certificates = table.certificates.iter();
    let served = certificates.map(|(name, issued)| format!("{name} {}", issued.serial));
    served.collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn only_valid_certificates_with_names_are_accepted() {
    let start = Timestamp(0) + DAY;
    let reason = |names: &[&str], now| {
        let error = Error::from(accept(&leaf(start, "1", names), now).unwrap_err());
        assert_eq!(error.code, ErrorCode::CertInvalid);
        error.details["reason"].clone()
    };
    assert_eq!(reason(&["a.test"], start - MINUTE), "not_yet_valid");
    assert_eq!(reason(&["a.test"], start + DAY * 365), "expired");
    assert_eq!(reason(&["*", "a.*.test", "a b", ""], start), "no_names");
}

#[test]
fn wildcard_covers_one_label_and_exact_name_wins() {
    let mut cluster = shop();
    import(&mut cluster, "1", &["a.b.test"]);
    import(&mut cluster, "2", &["*.b.test"]);
    let serial = |domain: &str| {
        let found = covering(&cluster.state, &Domain::new(domain));
        found.map_or("", |(_, certificate)| &certificate.issued.serial)
    };
    let domains = ["a.b.test", "c.b.test", "*.b.test", "b.test", "x.c.b.test"];
    assert_eq!(domains.map(serial), ["1", "2", "2", "", ""]);
}

#[test]
fn covered_domains_are_not_ordered_even_if_routed_later() {
    let mut cluster = Cluster::of(1);
    import(&mut cluster, "1", &["*.b.test", "shop.test", "unused.test"]);
    assert!(served(&cluster).is_empty());
    assert_eq!(cert::list(&cluster.state).certs.len(), 3);
    let domains = ["a.b.test", "shop.test", "other.test"];
    cluster.deploy(spec("shop", &domains)).unwrap();
    assert_eq!(served(&cluster), ["*.b.test 1", "shop.test 1"]);
    let actions = planned(&cluster, &settings());
    let ordered: Vec<_> = actions.iter().map(CertAction::domain).collect();
    assert_eq!(ordered, [Some(&Domain::new("other.test"))]);
    let row = cert::one(&cluster.state, &Domain::new("a.b.test")).unwrap();
    assert_eq!(row.state, CertState::Issued);
    assert_eq!(row.imported_as(), Some("*.b.test"));
}

#[test]
fn later_import_takes_over_its_names() {
    let mut cluster = shop();
    import(&mut cluster, "1", &["shop.test", "b.test"]);
    import(&mut cluster, "2", &["shop.test"]);
    assert_eq!(served(&cluster), ["shop.test 2"]);
    assert_eq!(cluster.state.imported_certs[0].names, ["b.test".into()]);
    import(&mut cluster, "3", &["b.test", "shop.test"]);
    assert_eq!(cluster.state.imported_certs.len(), 1);
}

#[test]
fn import_abandons_the_order_and_removal_restarts_it() {
    let mut cluster = shop();
    let order = answer(&cluster, &planned(&cluster, &settings())[0]).unwrap();
    cluster.must(order);
    import(&mut cluster, "own", &["*.test", "b.example"]);
    assert_eq!(certificate(&cluster).order, None);
    assert_eq!(planned(&cluster, &settings()), []);
    let renew = Command::CertificateRenew { domain: domain() };
    for command in [renew, remove("shop.test")] {
        let message = cluster.apply(command).unwrap_err().message;
        assert!(message.contains("`jaco cert remove '*.test'`"), "{message}");
    }
    cluster.must(remove("b.example"));
    assert!(cluster.apply(remove("*.test")).is_err());
    issue(&mut cluster, &settings());
    assert_eq!(state(&cluster), CertState::Issued);
    for kind in [
        EventType::CertificateImported,
        EventType::CertificateRemoved,
    ] {
        let event = cluster.state.audit.iter().find(|it| it.kind == kind);
        assert_eq!(event.unwrap().payload["names"], "*.test, b.example");
    }
}

#[test]
fn removal_returns_to_the_earlier_acme_certificate() {
    let mut cluster = shop();
    issue(&mut cluster, &settings());
    let before = served(&cluster);
    import(&mut cluster, "own", &["*.test"]);
    assert_eq!(served(&cluster), ["*.test own"]);
    cluster.must(remove("*.test"));
    assert_eq!(served(&cluster), before);
}

#[test]
fn expiry_is_reported_once_30_days_ahead() {
    let mut cluster = shop();
    let due = cluster.now + DAY * 335;
    import(&mut cluster, "1", &["*.test", "unused.example"]);
    assert_eq!(wake(&cluster.state, cluster.now), Some(due));
    assert_eq!(expiring(&cluster.state, due - MINUTE), []);
    let warnings = expiring(&cluster.state, due);
    let warnings: Vec<_> = warnings
        .iter()
        .map(|it| (it.domain.as_str(), it.days))
        .collect();
    assert_eq!(warnings, [("*.test", 30)]);
    cluster.state.clock = due;
    let mut problems = doctor::problems(&cluster.state, &Default::default());
    problems.retain(|it| it.finding.problem.starts_with("certificate"));
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].finding.advice.contains("jaco cert import"));
    cluster.state.clock = due + DAY * 30;
    let row = cert::one(&cluster.state, &domain()).unwrap();
    assert_eq!(row.state, CertState::Failed);
    assert_eq!(served(&cluster), ["*.test 1"]);
}

#[test]
fn imported_key_is_resealed_and_reported_as_exposed() {
    let mut cluster = shop();
    import(&mut cluster, "1", &["shop.test"]);
    let record = cluster.state.imported_certs[0].issued.key_name(&domain());
    let reseal = |name: &str, _: &str| (name == record).then(|| "resealed".to_owned());
    let step = keys::resealed(&cluster.state, reseal).unwrap();
    cluster.must(Command::KeyStep(step));
    assert_eq!(
        cluster.state.imported_certs[0].issued.key_sealed,
        "resealed"
    );
    assert_eq!(
        NodeExposure::of(&cluster.state).imported_certificates,
        [domain()]
    );
}

#[test]
fn scoped_token_sees_only_names_of_its_routes() {
    let mut cluster = shop();
    import(&mut cluster, "1", &["shop.test", "other.test"]);
    let rights = Rights {
        deployments: Some(["shop".into()].into()),
        ..Rights::of(Role::Read)
    };
    let rows = cert::list(&Arc::new(cluster.state).visible_to(&rights)).certs;
    let names: Vec<_> = rows.iter().map(cert::CertRow::imported_as).collect();
    assert_eq!(names, [Some("shop.test")]);
}
