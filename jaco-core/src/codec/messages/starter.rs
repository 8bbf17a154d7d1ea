//! Reads the routes of a generated `jaco.yaml`, of which [`Starter`] has only the text.

use crate::manifest::starter::{Starter, WITHHELD};

impl Starter {
    /// Returns true if the file has a route for `domain` that is not commented out.
    #[doc(hidden)]
    pub fn routes(&self, domain: &str) -> bool {
        let start = format!("  - domain: {} ", domain.to_ascii_lowercase());

        self.text
            .lines()
            .any(|line| line.to_ascii_lowercase().starts_with(&start))
    }

    /// Returns a sentence for each route that is commented out.
    pub fn withheld_routes(&self) -> impl Iterator<Item = &str> {
        let comments = self
            .text
            .lines()
            .filter_map(|line| line.strip_prefix("  # "));
        comments.filter(|comment| comment.starts_with(WITHHELD))
    }
}
