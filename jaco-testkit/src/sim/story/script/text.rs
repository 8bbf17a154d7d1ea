//! A story, and its text, which reads like a shell script:
//!
//! ```text
//! project database pre-start
//! release slow-migration
//! jaco apply jaco.yaml --wait &
//! sleep 5
//! jaco stop shop --context ci
//! ```

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, anyhow, ensure};
use clap::ValueEnum;

use super::action::UserAction;
use super::checkout::FileEdit;
use super::words::{FeatureSet, ProjectFeature, Quality, StorySecret, StoryToken};

/// A project, and the steps that follow its first deploy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Story {
    pub(crate) features: FeatureSet,
    pub(crate) steps: Vec<StoryStep>,
}

/// One line of a story.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoryStep {
    pub(crate) action: UserAction,
    pub(crate) token: StoryToken,
    /// True if the command has `--wait`.
    pub(crate) waits: bool,
    /// True if the next step begins while this one runs.
    pub(crate) is_background: bool,
}

impl Story {
    /// Returns the steps from an empty cluster to the first release, which the text leaves out.
    pub(crate) fn setup(&self) -> Vec<StoryStep> {
        let has = |feature| self.features.contains(&feature);
        let has_store = has(ProjectFeature::Backup) && !has(ProjectFeature::NoStore);

        let tokens = StoryToken::value_variants()
            .iter()
            .filter(|token| **token != StoryToken::Admin)
            .filter(|token| self.steps.iter().any(|step| step.token == **token))
            .map(|token| UserAction::IssueToken(*token));
        let preparations = [
            Some(UserAction::AddReceiver),
            has_store.then_some(UserAction::SetStore),
            has(ProjectFeature::Secret).then_some(UserAction::SetSecret(StorySecret::Key)),
            has(ProjectFeature::Login).then_some(UserAction::SetSecret(StorySecret::Users)),
            has(ProjectFeature::Variables).then_some(UserAction::SetVariable),
            Some(UserAction::Edit(FileEdit::Release(Quality::Good))),
            has(ProjectFeature::Build).then_some(UserAction::PushImage),
        ];
        let mut steps: Vec<_> = tokens
            .chain(preparations.into_iter().flatten())
            .map(StoryStep::from)
            .collect();

        // A source cannot grant its deployment a secret, so the first apply is always by hand.
        steps.push(StoryStep {
            waits: true,
            ..UserAction::Apply.into()
        });
        if has(ProjectFeature::Source) {
            steps.extend([UserAction::Commit, UserAction::AddSource].map(StoryStep::from));
        }
        if has_store {
            steps.push(UserAction::SnapshotVolume.into());
        }
        steps.push(UserAction::Settle.into());
        steps
    }
}

impl From<UserAction> for StoryStep {
    fn from(action: UserAction) -> Self {
        Self {
            action,
            token: StoryToken::Admin,
            waits: false,
            is_background: false,
        }
    }
}

impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "project")?;
        for feature in &self.features {
            write!(f, " {feature}")?;
        }
        writeln!(f)?;

        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

impl fmt::Display for StoryStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.action)?;
        if self.waits {
            write!(f, " --wait")?;
        }
        if self.token != StoryToken::Admin {
            write!(f, " --context {}", self.token)?;
        }
        if self.is_background {
            write!(f, " &")?;
        }
        Ok(())
    }
}

impl FromStr for Story {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let mut lines = text
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'));

        let features: FeatureSet = lines
            .next()
            .and_then(|line| line.strip_prefix("project"))
            .context("a story must begin with `project`")?
            .split_whitespace()
            .map(parse_word)
            .collect::<Result<_, _>>()?;
        for feature in &features {
            ensure!(
                feature.fits(&features),
                "{feature} does not fit the other features"
            );
        }

        let steps = lines.map(parse_step).collect::<Result<_, _>>()?;
        Ok(Self { features, steps })
    }
}

fn parse_step(line: &str) -> anyhow::Result<StoryStep> {
    let foreground = line.trim_end_matches(" &");
    let (command, token) = foreground
        .split_once(" --context ")
        .unwrap_or((foreground, "admin"));
    let action = command.trim_end_matches(" --wait");

    Ok(StoryStep {
        action: UserAction::parse(action).with_context(|| format!("unknown step: {line}"))?,
        token: parse_word(token)?,
        waits: action != command,
        is_background: foreground != line,
    })
}

fn parse_word<T: ValueEnum>(word: &str) -> anyhow::Result<T> {
    T::from_str(word, false).map_err(|_| anyhow!("unknown word: {word}"))
}
