//! Finds a build that starts from the `image` of another service with `build:`.
//!
//! That service's result gets a name of its own, so the builder would take an older image.

use std::collections::{BTreeMap, BTreeSet};

use super::reference::Reference;
use crate::error::Error;
use crate::manifest::ServiceBuild;
use crate::manifest::interpolate::interpolate;

impl ServiceBuild {
    /// Checks the base images in this service's Dockerfile against `all` builds of the project.
    ///
    /// # Errors
    ///
    /// `validation_failed`, with the other service.
    pub fn check_bases(&self, dockerfile: &[u8], all: &[Self]) -> Result<(), Error> {
        let bases = bases(&String::from_utf8_lossy(dockerfile), &self.args);
        let parent = all.iter().map(|other| &other.build).find(|other| {
            let image = other
                .image
                .as_deref()
                .filter(|_| other.image != self.build.image);
            image.is_some_and(|image| bases.contains(&Reference::parse(image)))
        });

        parent.map_or(Ok(()), |parent| {
            let message = format!(
                "{} builds on the image of {}, and would get an older one; make that a stage of \
                 the same Dockerfile, and choose it with `target`",
                self.build.service, parent.service
            );
            Err(Error::invalid("build", message))
        })
    }
}

/// Returns the images of `FROM` and `COPY --from`, without the file's own stages.
fn bases(dockerfile: &str, args: &BTreeMap<String, String>) -> Vec<Reference> {
    let mut defaults = BTreeMap::new();
    let mut stages = BTreeSet::new();
    let mut found = Vec::new();

    for line in dockerfile.lines() {
        let mut words = line.split_whitespace();
        let instruction = words.next().unwrap_or_default().to_ascii_uppercase();
        let image = match instruction.as_str() {
            "FROM" => words.find(|word| !word.starts_with("--")),
            "COPY" => words.find_map(|word| word.strip_prefix("--from=")),
            "ARG" => {
                defaults.extend(words.filter_map(|word| word.split_once('=')));
                continue;
            }
            _ => continue,
        };

        let value = |name: &str| {
            let default = || Some(defaults.get(name)?.trim_matches(['"', '\'']));
            args.get(name).map(String::as_str).or_else(default)
        };
        if let Some(Ok(image)) = image.map(|image| interpolate(image, value))
            && !stages.contains(image.text.as_str())
        {
            found.push(Reference::parse(&image.text));
        }
        stages.extend(words.nth(1).filter(|_| instruction == "FROM"));
    }
    found
}
