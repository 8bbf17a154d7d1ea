//! Reads `known-failures.txt`, whose first lines describe its format, and matches breaches to it.

use std::sync::LazyLock;

use super::oracle::breach::Breach;
use super::script::text::Story;
use super::transcript::{StepExit, Transcript};

const LIST: &str = include_str!("../../../known-failures.txt");

/// A fault of JACO that is not fixed yet.
#[non_exhaustive]
pub struct KnownFailure {
    /// The fault, in one line.
    pub title: &'static str,
    /// The shortest story that shows it.
    pub(super) story: Story,
    breaches: Vec<&'static str>,
    patterns: Vec<&'static str>,
}

/// Returns the known failures.
pub fn known_failures() -> &'static [KnownFailure] {
    static PARSED: LazyLock<Vec<KnownFailure>> = LazyLock::new(|| {
        LIST.split("\n== ")
            .skip(1)
            .map(KnownFailure::parse)
            .collect()
    });
    &PARSED
}

impl KnownFailure {
    fn parse(entry: &'static str) -> Self {
        let (head, story) = entry
            .split_once("\n\n")
            .expect("a blank line precedes the story");
        let values = |key| {
            head.lines()
                .filter_map(|line| line.strip_prefix(key))
                .collect()
        };

        let failure = Self {
            title: head.lines().next().unwrap_or_default(),
            story: story.parse().expect("the list has valid stories"),
            breaches: values("breach: "),
            patterns: values("needs: "),
        };
        assert!(
            !failure.patterns.is_empty(),
            "{}: no `needs`",
            failure.title
        );
        failure
    }

    /// Returns true if the breach is of this kind, and the steps before it match every pattern.
    pub(super) fn explains(&self, breach: &Breach, transcript: &Transcript) -> bool {
        if !self.breaches.contains(&breach.what) {
            return false;
        }

        let steps = transcript
            .steps
            .iter()
            .filter(|step| {
                !step.is_setup && step.began <= breach.at && step.exit != StepExit::Refused
            })
            .map(|step| step.typed.to_string());
        let features = transcript
            .features
            .iter()
            .map(|feature| format!("project {feature}"));
        let lines: Vec<String> = features.chain(steps).collect();

        self.patterns.iter().all(|pattern| matches(pattern, &lines))
    }
}

/// Matches a pattern such as `a > b | c`: a line with `a`, and a later one with `b` or `c`.
fn matches(pattern: &str, lines: &[String]) -> bool {
    let mut remaining = lines.iter();
    pattern.split(" > ").all(|choices| {
        remaining.any(|line| choices.split(" | ").any(|choice| line.contains(choice)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_needs_its_lines_in_order() {
        let lines = ["release good", "settle", "jaco stop shop"].map(str::to_owned);

        assert!(matches("release > delete | stop", &lines));
        assert!(!matches("stop > release", &lines));
        assert!(!matches("stop > stop", &lines));
    }
}
