//! Tests which releases a host accepts and how a tarball is verified.

use jaco_core::cluster::Command;
use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::node::FailedUpgrade;
use jaco_core::error::ErrorCode;
use jaco_core::hash::sha256_hex;
use jaco_core::id::NodeName;
use jaco_core::release::{Release, Version};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, capacity, node_report};
use proptest::prelude::*;

const URL: &str = "https://example.com/v1.10.0/jaco-v1.10.0-linux-amd64.tar.gz";

fn version(text: &str) -> Version {
    text.parse().unwrap()
}

#[test]
fn release_is_identified_by_its_file_name() {
    let release = Release::at(URL).unwrap();
    assert_eq!(release.url_of(&release.file()), URL);
    assert_eq!(release.version, version("1.10.0"));
    let sums = "https://example.com/v1.10.0/SHA256SUMS";
    assert_eq!(release.url_of("SHA256SUMS"), sums);
    for other in [
        "https://example.com/",
        "file:///root/jaco-v1.10.0-linux-amd64.tar.gz",
        "jaco-v1.10.0-linux-amd64.tar.gz",
        "https://example.com/jaco-v1.10-linux-amd64.tar.gz",
        "https://example.com/jaco-v1.010.0-linux-amd64.tar.gz",
        "https://example.com/jaco-v1.10.0-linux-amd64.tar.gz?download",
        "https://example.com/jaco_1.10.0_amd64.deb",
    ] {
        assert!(Release::at(other).is_err(), "{other}");
    }
}

#[test]
fn older_and_foreign_releases_are_rejected() {
    let release = Release::at(URL).unwrap();
    let admit = |installed, architecture| {
        let admitted = release.admit(version(installed), architecture);
        admitted.map_err(|error| error.message)
    };
    assert_eq!(admit("1.9.9", "amd64"), Ok(()));
    assert_eq!(admit("1.10.0", "amd64"), Ok(()));
    let refusal = admit("1.10.1", "amd64").unwrap_err();
    assert!(
        refusal.contains("1.10.0 is older than the installed 1.10.1"),
        "{refusal}"
    );
    let refusal = admit("1.9.9", "arm64").unwrap_err();
    assert!(refusal.contains("arm64"), "{refusal}");
}

#[test]
fn upgrade_skips_no_minor_version() {
    let release = Release::at(URL).unwrap();
    release.follows(version("1.9.0")).unwrap();

    let refusal = release.follows(version("1.8.9")).unwrap_err();
    assert!(refusal.message.contains("one minor version"), "{refusal}");
}

#[test]
fn tarball_must_match_its_listed_checksum() {
    let release = Release::at(URL).unwrap();
    let (sum, other) = (sha256_hex(b"this one"), sha256_hex(b"another"));
    let name = "jaco-v1.10.0-linux-amd64.tar.gz";
    let check = |sums: &str| release.check(sums, b"this one").map_err(|error| error.code);
    let list = format!("{other}  jaco_1.10.0_amd64.deb\n{sum}  {name}\n");
    assert_eq!(check(&list), Ok(()));
    for sums in [
        String::new(),
        format!("{other}  {name}\n"),
        format!("{sum}  jaco-v1.9.0-linux-amd64.tar.gz\n"),
        format!("{sum}  x/{name}\n"),
        format!("{sum}\n"),
    ] {
        assert_eq!(
            check(&sums),
            Err(ErrorCode::UpgradeVerificationFailed),
            "{sums}"
        );
    }
}

#[test]
fn node_upgrade_is_audited_once() {
    let mut cluster = Cluster::of(2);
    let mut report = |version: &str| {
        let mut report = node_report("n2", capacity());
        report.version = version.to_owned();
        cluster.must(Command::NodeReport {
            node: NodeName::new("n2"),
            report: Box::new(report),
        });
        let events = cluster.state.audit.iter();
        let upgrades = events.filter(|event| event.kind == EventType::UpgradeSucceeded);
        upgrades
            .map(|event| event.payload["to"].clone())
            .collect::<Vec<_>>()
    };
    report("1.9.0");
    let before = report("1.9.0").len();
    assert_eq!(report("1.10.0")[before..], ["1.10.0"]);
    assert_eq!(
        report("1.10.0").len(),
        before + 1,
        "a repeated report is not audited"
    );
    assert_eq!(
        report("1.9.0").len(),
        before + 1,
        "a downgrade is not audited"
    );
}

#[test]
fn each_failed_upgrade_is_audited_once() {
    let mut cluster = Cluster::of(2);
    let mut report = |failed: Option<(&str, u64)>| {
        let mut report = node_report("n2", capacity());
        report.version = "1.9.0".to_owned();
        report.failed_upgrade = failed.map(|(version, at)| FailedUpgrade {
            version: version.to_owned(),
            reason: "it does not answer".to_owned(),
            at: Timestamp(at),
        });
        cluster.must(Command::NodeReport {
            node: NodeName::new("n2"),
            report: Box::new(report),
        });
        let events = cluster.state.audit.iter();
        let failures = events.filter(|event| event.kind == EventType::UpgradeFailed);
        failures
            .map(|event| ["from", "to", "reason"].map(|key| event.payload[key].clone()))
            .collect::<Vec<_>>()
    };
    assert!(report(None).is_empty());
    let reported = ["1.9.0", "1.10.0", "it does not answer"].map(str::to_owned);
    assert_eq!(report(Some(("1.10.0", 1))), [reported]);
    assert_eq!(
        report(Some(("1.10.0", 1))).len(),
        1,
        "a repeated report is not audited"
    );
    assert_eq!(
        report(Some(("1.10.0", 2))).len(),
        2,
        "a new attempt is audited"
    );
    assert_eq!(report(None).len(), 2);
}

proptest! {
    #[test]
    fn release_keeps_the_url_it_was_parsed_from(
        host in "(https?://)?[a-z./]{0,9}",
        version in r"[0-9]{1,11}(\.[0-9]{1,2}){2,3}",
        architecture in ".{0,9}",
    ) {
        let url = format!("{host}/jaco-v{version}-linux-{architecture}.tar.gz");
        if let Ok(release) = Release::at(&url) {
            prop_assert_eq!(release.url_of(&release.file()), url);
        }
    }
}
