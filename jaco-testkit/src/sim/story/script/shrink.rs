//! Shrinks a story by delta debugging: of its steps, its features and the options of its commands.

use super::text::{Story, StoryStep};
use super::words::{FeatureSet, ProjectFeature, StoryToken};

/// Returns a story that `fails`, and from which no single part can be removed.
pub(crate) fn minimize(mut story: Story, fails: impl Fn(&Story) -> bool) -> Story {
    loop {
        let steps = without_chunks(story.steps.clone(), |steps| {
            fails(&Story {
                features: story.features.clone(),
                steps: steps.to_vec(),
            })
        });
        let features = without_chunks(story.features.iter().copied().collect(), |features| {
            fails(&Story {
                features: fitting(features),
                steps: steps.clone(),
            })
        });

        let smaller = Story {
            features: fitting(&features),
            steps,
        };
        if smaller == story {
            return without_options(story, fails);
        }
        story = smaller;
    }
}

/// Removes halves of `items`, then quarters and so on, as long as the rest `fails`.
fn without_chunks<T: Clone>(mut items: Vec<T>, fails: impl Fn(&[T]) -> bool) -> Vec<T> {
    let mut size = items.len().div_ceil(2);

    while size > 0 {
        // The steps after a breach are never needed, so the search begins at the end.
        let mut end = items.len();
        while end > 0 {
            let start = end.saturating_sub(size);
            let rest = [&items[..start], &items[end..]].concat();
            if fails(&rest) {
                items = rest;
            }
            end = start;
        }
        size /= 2;
    }
    items
}

/// Returns the features without those that build on a missing one.
fn fitting(features: &[ProjectFeature]) -> FeatureSet {
    let mut kept = FeatureSet::new();
    for &feature in features {
        if feature.fits(&kept) {
            kept.insert(feature);
        }
    }
    kept
}

fn without_options(mut story: Story, fails: impl Fn(&Story) -> bool) -> Story {
    let simplifications: [fn(&mut StoryStep); 2] = [
        |step| step.token = StoryToken::Admin,
        |step| step.is_background = false,
    ];

    for position in 0..story.steps.len() {
        for simplify in simplifications {
            let mut candidate = story.clone();
            simplify(&mut candidate.steps[position]);
            if candidate != story && fails(&candidate) {
                story = candidate;
            }
        }
    }
    story
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_needed_parts_remain() {
        let story = "project database pre-start worker\nsettle\njaco stop shop &\nsleep 3\n";
        let fails = |story: &Story| {
            let text = story.to_string();
            text.contains("pre-start") && text.contains("jaco stop")
        };

        let shrunk = minimize(story.parse().unwrap(), fails);

        assert_eq!(
            shrunk.to_string(),
            "project database pre-start\njaco stop shop\n"
        );
    }
}
