//! A token stays inside its rights, and has none after its end.

use super::breach::{Objection, PromiseRule, expect, given, seconds};
use crate::sim::story::script::action::UserAction;
use crate::sim::story::script::words::{ProjectFeature, StoryToken, TOKEN_SECONDS};
use crate::sim::story::transcript::{StepRecord, Transcript};

pub(super) const RULES: &[PromiseRule] = &[
    PromiseRule::Exit(token_stays_inside),
    PromiseRule::Exit(ended_token_is_refused),
];

fn token_stays_inside(story: &Transcript, step: &StepRecord) -> Objection {
    use UserAction::*;

    given(step.is_accepted())?;
    let is_allowed = match (step.typed.token, step.action()) {
        (StoryToken::Admin, _) => true,
        (token, RevokeToken(revoked)) => token == revoked,
        (StoryToken::OtherTeam, _) => false,
        // With nothing to stop or start, these commands only read.
        (StoryToken::Reader, Stop(_) | Start(_)) => step.output.revision.is_none(),
        (StoryToken::Reader, action) => action == ShowStatus,
        (StoryToken::PullRequests, action) => matches!(action, PreviewUp | PreviewDown),
        (_, Apply | ApplyPull | UpdateImage | ApplyVariables | Undelete) => {
            !story.has(ProjectFeature::HostPath) || !step.has_revised()
        }
        (_, action) => !matches!(
            action,
            SetSecret(_)
                | RemoveSecret(_)
                | AddSource
                | RemoveSource
                | SetStore
                | PruneImages
                | Drain(_)
                | Undrain(_)
                | AddReceiver
                | IssueToken(_)
                | RevokeSourceToken
                | RestoreDeployment
        ),
    };
    expect(is_allowed, "a token does what its rights do not allow")
}

fn ended_token_is_refused(story: &Transcript, step: &StepRecord) -> Objection {
    given(step.is_accepted())?;
    let token = step.typed.token;
    let last = story.last(step.began, |action| {
        action == UserAction::IssueToken(token) || action == UserAction::RevokeToken(token)
    })?;

    if last.action() == UserAction::RevokeToken(token) {
        return expect(
            !last.has_succeeded() || last.ended > step.began,
            "a revoked token works",
        );
    }
    expect(
        token != StoryToken::Temporary || step.began < last.ended + seconds(TOKEN_SECONDS),
        "an expired token works",
    )
}
