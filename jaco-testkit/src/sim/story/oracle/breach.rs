//! The forms of a rule, and its result.

use std::fmt;
use std::time::Duration;

use crate::sim::story::script::action::UserAction;
use crate::sim::story::transcript::{ProcessRecord, StepRecord, Transcript};

/// The violation of a promise at one instant of a story.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Breach {
    /// The kind of breach, as a sentence.
    pub what: &'static str,
    /// The title of the known failure that explains it.
    pub known_as: Option<&'static str>,
    pub(crate) promise: u8,
    pub(crate) at: Duration,
}

/// The kind of breach that a rule has found, if any.
pub(super) type Objection = Option<&'static str>;

/// A rule, by the events at which it is checked.
pub(super) enum PromiseRule {
    Once(fn(&Transcript) -> Objection),
    /// At the end of each step.
    Exit(fn(&Transcript, &StepRecord) -> Objection),
    /// At the end of each `settle`.
    Settled(fn(&Transcript, &StepRecord) -> Objection),
    /// For the last change before each `settle`, unless a host or an automatic update interfered.
    Effect(fn(&Transcript, &StepRecord, &StepRecord) -> Objection),
    /// At the start of each container of production.
    Start(fn(&Transcript, &ProcessRecord) -> Objection),
    /// At the end of each container of production.
    End(fn(&Transcript, &ProcessRecord) -> Objection),
    /// At each write to the database, which it gets by position.
    Write(fn(&Transcript, usize) -> Objection),
}

impl PromiseRule {
    pub(super) fn check(&self, story: &Transcript) -> Vec<(Duration, &'static str)> {
        let steps = story.steps.iter();
        let settles = steps
            .clone()
            .filter(|step| step.action() == UserAction::Settle);
        let processes = story.processes.iter().filter(|process| !process.is_preview);

        match self {
            Self::Once(rule) => Vec::from_iter(rule(story).map(|what| (Duration::ZERO, what))),
            Self::Exit(rule) => steps
                .filter_map(|step| Some((step.ended, rule(story, step)?)))
                .collect(),
            Self::Settled(rule) => settles
                .filter_map(|settled| Some((settled.ended, rule(story, settled)?)))
                .collect(),
            Self::Effect(rule) => settles
                .filter_map(|settled| {
                    let change = story.undisturbed_change(settled)?;
                    Some((settled.ended, rule(story, change, settled)?))
                })
                .collect(),
            Self::Start(rule) => processes
                .filter_map(|process| Some((process.began, rule(story, process)?)))
                .collect(),
            Self::End(rule) => processes
                .filter(|process| process.ended < Duration::MAX)
                .filter_map(|process| Some((process.ended, rule(story, process)?)))
                .collect(),
            Self::Write(rule) => (0..story.writes.len())
                .filter_map(|row| Some((story.writes[row].at, rule(story, row)?)))
                .collect(),
        }
    }
}

/// Ends a rule, with `?`, if it does not apply.
pub(super) fn given(condition: bool) -> Option<()> {
    condition.then_some(())
}

/// Objects unless the expectation holds.
pub(super) fn expect(holds: bool, otherwise: &'static str) -> Objection {
    (!holds).then_some(otherwise)
}

pub(super) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "promise {} at {:.1?}: {}",
            self.promise, self.at, self.what
        )?;
        self.known_as
            .iter()
            .try_for_each(|title| write!(f, " (known: {title})"))
    }
}
