//! Reads the routes of a generated `jaco.yaml`, of which [`Starter`] has only the text.

use crate::manifest::starter::{Starter, WITHHELD};

impl Starter {
    /// Returns a sentence for each route that is commented out.
    pub fn withheld_routes(&self) -> impl Iterator<Item = &str> {
        let comments = self
            .text
            .lines()
            .filter_map(|line| line.strip_prefix("  # "));
        comments.filter(|comment| comment.starts_with(WITHHELD))
    }
}
