//! The smoke suite on the newest engine; `make check NAME=engines` runs it on all engines.

use jaco_testkit::smoke::{self, NEWEST};

use crate::support::builder;

#[test]
fn everyday_use_works_on_the_newest_engine() {
    let outcomes = smoke::run(NEWEST, builder("smoke", 2)).unwrap();
    let failures: Vec<_> = outcomes
        .iter()
        .filter(|(_, outcome)| outcome.is_err())
        .collect();
    assert!(failures.is_empty(), "{failures:#?}");
}
