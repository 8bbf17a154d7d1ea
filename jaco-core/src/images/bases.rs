//! Finds a build that starts from the image of another service with `build:`.
//!
//! That service's result gets a name of its own, so the builder would take an older image.

use std::collections::{BTreeMap, BTreeSet};

use super::reference::Reference;
use crate::error::Error;
use crate::manifest::interpolate::interpolate;
use crate::manifest::{ServiceBuild, decode_text_lossy};

/// More bytes than the reference of an image has. It bounds arguments that repeat one another.
const MAX_REFERENCE: usize = 512;

/// Checks the base images in a service's Dockerfile against `all` builds of the project.
///
/// # Errors
///
/// `validation_failed`, with the other service.
pub fn check_bases(
    service: &ServiceBuild,
    dockerfile: &[u8],
    all: &[ServiceBuild],
) -> Result<(), Error> {
    let mut bases = bases(&decode_text_lossy(dockerfile), &service.args);

    // A context replaces the image of the same name.
    let contexts = &service.extras.contexts;
    bases.retain(|base| !contexts.keys().any(|name| Reference::parse(name) == *base));
    let images = contexts
        .values()
        .filter_map(|source| source.strip_prefix("docker-image://"));
    bases.extend(images.map(Reference::parse));

    bases.retain(|base| !service.names.contains(base));
    let parent = all
        .iter()
        .find(|other| other.names.iter().any(|name| bases.contains(name)));

    parent.map_or(Ok(()), |parent| {
        let message = format!(
            "{} builds on the image of {}, and would get an older one; make that a stage of \
             the same Dockerfile, and choose it with `target`",
            service.build.service, parent.build.service
        );
        Err(Error::invalid("build", message))
    })
}

/// Returns the images of `FROM`, `COPY --from` and `RUN --mount`, without the file's own stages.
fn bases(dockerfile: &str, args: &BTreeMap<String, String>) -> Vec<Reference> {
    let mut values = args.clone();
    let mut is_in_stage = false;
    let mut stages: BTreeSet<String> = BTreeSet::new();
    let mut found = Vec::new();

    let lines = dockerfile.lines().map(str::trim_end);
    let lines = lines.filter(|line| !line.is_empty() && !line.trim_start().starts_with('#'));
    let instructions = Vec::from_iter(lines).join("\n").replace("\\\n", "");

    for line in instructions.lines() {
        let mut words = line.split_whitespace();
        let instruction = words.next().unwrap_or_default().to_ascii_uppercase();
        let images: Vec<&str> = match instruction.as_str() {
            "FROM" => Vec::from_iter(words.find(|word| !word.starts_with("--"))),
            "COPY" => Vec::from_iter(words.find_map(|word| word.strip_prefix("--from="))),
            "RUN" => words
                .by_ref()
                .filter_map(|word| word.strip_prefix("--mount="))
                .flat_map(|mount| mount.split(','))
                .filter_map(|field| field.strip_prefix("from="))
                .collect(),
            // Only the arguments before the first stage apply to `FROM`.
            "ARG" if !is_in_stage => {
                for (name, default) in words.filter_map(|word| word.split_once('=')) {
                    if !args.contains_key(name) {
                        let value = expand(default, &values).unwrap_or_default();
                        values.insert(name.to_owned(), value);
                    }
                }
                continue;
            }
            _ => continue,
        };

        for image in images
            .into_iter()
            .filter_map(|image| expand(image, &values))
        {
            if !stages.contains(&image) {
                found.push(Reference::parse(&image));
            }
        }
        if instruction == "FROM" {
            is_in_stage = true;
            stages.extend(words.nth(1).map(str::to_ascii_lowercase));
        }
    }
    found
}

/// Removes the quotes of a word and fills in its arguments, unless it is too long or malformed.
fn expand(word: &str, values: &BTreeMap<String, String>) -> Option<String> {
    if word.len() > MAX_REFERENCE {
        return None;
    }

    let unquoted = word.replace(['"', '\''], "");
    let filled = interpolate(&unquoted, |name| values.get(name).map(String::as_str)).ok()?;
    (filled.text.len() <= MAX_REFERENCE).then_some(filled.text)
}
