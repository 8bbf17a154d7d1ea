//! Judges a transcript by the eight promises of `docs/operations/reliability.md`.
//!
//! The oracle does not predict what JACO does. Each rule names a situation in which a promise
//! leaves only one right outcome, and returns a sentence if the transcript has another. A rule that
//! returns `None` has either passed or does not apply.

pub(super) mod breach;
mod data;
mod decisions;
mod effects;
mod facts;
mod host_loss;
mod previews;
mod protection;
mod rights;
mod success;
mod trouble;
mod updates;
mod way_back;

use self::breach::{Breach, PromiseRule};
use super::transcript::Transcript;

/// The rules, with the number of their promise.
const PROMISES: [(u8, &[PromiseRule]); 13] = [
    (1, success::RULES),
    (1, effects::RULES),
    (1, updates::RULES),
    (1, previews::LIFETIME_RULES),
    (2, trouble::RULES),
    (3, data::DURABILITY_RULES),
    (4, data::WRITER_RULES),
    (5, way_back::RULES),
    (6, decisions::RULES),
    (6, protection::RULES),
    (7, rights::RULES),
    (7, previews::ISOLATION_RULES),
    (8, host_loss::RULES),
];

/// Returns all breaches, in the order of time.
pub(super) fn judge(story: &Transcript) -> Vec<Breach> {
    let mut breaches = Vec::new();
    for (promise, rules) in PROMISES {
        let found = rules.iter().flat_map(|rule| rule.check(story));
        breaches.extend(found.map(|(at, what)| Breach {
            promise,
            what,
            at,
            known_as: None,
        }));
    }

    breaches.sort_by_key(|breach| breach.at);
    breaches
}
