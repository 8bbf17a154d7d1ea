//! The bundles of the previous release's clients are served completely, or refused.

use jaco_upgrade::{check_archive, read_bundle};
use serde_json::{Value, json};

fn bundle(variables: &Value) -> Vec<u8> {
    json!({"jaco": "", "compose": "{}", "variables": variables})
        .to_string()
        .into_bytes()
}

#[test]
fn old_condition_becomes_a_fact() {
    let sent = bundle(&json!({"jaco=expected-revision": "7", "jaco=update": "{}", "KEY": "hash"}));
    let read = read_bundle(&sent).unwrap();

    assert_eq!(read.facts.expected_revision, Some(7));
    assert!(read.facts.skips_unlisted_env_file);
    assert_eq!(Vec::from_iter(read.variables.keys()), ["KEY"]);
}

#[test]
fn unknown_or_malformed_entry_is_refused() {
    for variables in [
        json!({"jaco=later": "1"}),
        json!({"jaco=rollback": "{}"}),
        json!({"jaco=expected-revision": "x"}),
    ] {
        assert!(read_bundle(&bundle(&variables)).is_err(), "{variables}");
    }
    assert!(read_bundle(br#"{"jaco": "", "compose": "", "facts": {"later": 1}}"#).is_err());
    assert!(read_bundle(b"[1]").is_err());
}

#[test]
fn backup_of_a_newer_format_is_refused() {
    let is_read = |format: u32| {
        let meta = json!({
            "format": format, "version": "9.0.0", "cluster_id": "c", "cluster": "c",
            "index": 1, "term": 1, "taken_at": "2027-01-01T00:00:00Z",
        });
        check_archive(&serde_json::from_value(meta).unwrap()).is_ok()
    };

    assert_eq!([0, 1, 4, 5].map(is_read), [false, true, true, false]);
}
