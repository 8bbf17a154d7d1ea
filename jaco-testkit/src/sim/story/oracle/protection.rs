//! Protection only moves forward: no way back restores an old password, or admits more clients.

use std::time::Duration;

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::{HostEvent, UserAction};
use crate::sim::story::script::words::AppRole;
use crate::sim::story::transcript::{StepRecord, Transcript};

pub(super) const RULES: &[PromiseRule] = &[
    PromiseRule::Exit(restriction_stands),
    PromiseRule::Settled(new_passwords_stand),
];

/// Returns the accepted applies that had ended by `at`, unless a recovery may have lost one.
fn applies(story: &Transcript, at: Duration) -> Option<impl Iterator<Item = &StepRecord>> {
    let is_recovery = |action| matches!(action, UserAction::Host(HostEvent::Recover(_)));
    given(story.last(at, is_recovery).is_none() && story.is_calm(at..at))?;

    let steps = story.steps_before(at);
    Some(steps.filter(move |step| {
        step.action().is_apply() && step.is_accepted() && step.ended + seconds(2) < at
    }))
}

fn restriction_stands(story: &Transcript, step: &StepRecord) -> Objection {
    let site = &step.after.site;
    given(site.is_routed)?;

    let applied = applies(story, site.at)?.map(|apply| apply.files.restrictions);
    expect(
        site.restrictions >= applied.max()?,
        "the route admits clients that were shut out",
    )
}

fn new_passwords_stand(story: &Transcript, settled: &StepRecord) -> Objection {
    given(settled.after.is_active())?;

    let applied = applies(story, settled.ended)?.map(|apply| apply.files.rotations);
    let newest = applied.max()?;
    let mut passwords = AppRole::SERVERS
        .into_iter()
        .flat_map(|role| story.running(role, settled.ended))
        .flat_map(|server| &server.passwords);
    expect(
        passwords.all(|rotations| *rotations >= newest),
        "a service has an old password",
    )
}
