//! Stories: runs that play a user, and judge JACO by its promises alone. See
//! `docs/testing.md`.
//!
//! A story is plain data: the features of a project, and the steps that its users take. Playing it
//! on the simulated hosts yields a transcript of all that is visible from outside. The oracle reads
//! that transcript afterwards, so a breach never ends a run.
//!
//! | module | role |
//! |---|---|
//! | `script` | stories, and how they are generated, printed, parsed and shrunk |
//! | `app` | the project's files, its programs and their clients |
//! | `user` | the commands of `jaco`, and the player that takes the steps |
//! | `transcript`, `timeline` | the record of a run, and its text |
//! | `oracle` | the rules of each promise |
//! | `known` | the breaches that JACO is known to have |
//!
//! Invariant (`oracle_imports_nothing_of_the_product`): the oracle sees only the transcript.
//!
//! For example, a story runs `jaco stop shop` during a migration that then fails. If the rollback
//! starts the services again, their programs record that, and `oracle::decisions` finds no command
//! that has asked for it.

mod app;
mod known;
mod oracle;
mod script;
mod timeline;
mod transcript;
mod user;

use std::collections::BTreeSet;
use std::fmt;

use self::script::action::UserAction;
use self::transcript::Transcript;

pub use self::known::{KnownFailure, known_failures};
pub use self::oracle::breach::Breach;
pub use self::script::generator::generate;
pub use self::script::text::Story;

/// The number of orders of tasks that are tried before a known failure counts as fixed. Any change
/// to the daemon shifts the timing of a run.
const SCHEDULES: u64 = 5;

/// The result of a story. It prints as a timeline.
#[non_exhaustive]
pub struct PlayedStory {
    /// The first breach of each kind, in the order of time.
    pub breaches: Vec<Breach>,
    transcript: Transcript,
}

impl PlayedStory {
    /// Returns the breaches that no known failure explains.
    pub fn unknown(&self) -> impl Iterator<Item = &Breach> {
        self.breaches
            .iter()
            .filter(|breach| breach.known_as.is_none())
    }
}

impl fmt::Display for PlayedStory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        timeline::write(f, &self.transcript)?;
        self.breaches
            .iter()
            .try_for_each(|breach| writeln!(f, "{breach}"))
    }
}

/// Plays a story and judges it. The same story always has the same result.
pub fn play(story: &Story) -> PlayedStory {
    play_in_order(story, 0)
}

/// Returns a part of `story` that has the same breach, and loses it with any step or feature.
pub fn shrink(story: &Story, breach: &Breach) -> Story {
    script::shrink::minimize(story.clone(), |candidate| {
        play(candidate)
            .breaches
            .iter()
            .any(|found| found.what == breach.what && found.known_as == breach.known_as)
    })
}

/// Returns true if the story of a known failure still shows it.
pub fn reproduces(failure: &KnownFailure) -> bool {
    (0..SCHEDULES).any(|schedule| {
        let played = play_in_order(&failure.story, schedule);
        played
            .breaches
            .iter()
            .any(|breach| failure.explains(breach, &played.transcript))
    })
}

/// Returns the API calls that the commands of a story are about, such as `Deploy/Scale`.
pub fn calls(story: &Story) -> BTreeSet<&'static str> {
    let steps = story.setup().into_iter().chain(story.steps.clone());
    steps
        .map(|step| step.action)
        .filter_map(UserAction::call)
        .collect()
}

fn play_in_order(story: &Story, schedule: u64) -> PlayedStory {
    let transcript = user::player::play(story, schedule);

    let mut breaches = oracle::judge(&transcript);
    for breach in &mut breaches {
        breach.known_as = known_failures()
            .iter()
            .find(|failure| failure.explains(breach, &transcript))
            .map(|failure| failure.title);
    }

    let mut seen = BTreeSet::new();
    breaches.retain(|breach| seen.insert((breach.what, breach.known_as)));
    PlayedStory {
        breaches,
        transcript,
    }
}
