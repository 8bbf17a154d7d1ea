//! Services with `build:`. The client has their images built before it applies.

use std::collections::BTreeMap;

use crate::position::At;
use crate::read::Path;
use crate::values::error::Error;
use crate::values::image_reference::{Reference, repository_with_registry};
use crate::yaml::{Mapping, Value, YamlEntry, YamlNode};

/// The image of a service that has only `build`, under [`Builds::Assumed`].
pub const ASSUMED_IMAGE: &str = "built-by-apply";

/// The names that Docker tries for a build without `dockerfile`, in order.
pub(super) const DEFAULT_DOCKERFILES: [&str; 2] = ["Dockerfile", "dockerfile"];

/// The treatment of services with `build:`.
#[derive(Clone, Copy, Debug, Default)]
pub enum Builds<'a> {
    /// Nothing is built, so each service also needs an `image:` that nodes can pull.
    #[default]
    Refused,
    /// The services are validated as if they had been built.
    Assumed,
    /// The services were built as these images, by service name.
    Done(&'a BTreeMap<String, String>),
}

/// An image to build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Build {
    pub service: String,
    /// The service's `image:`, if it has one.
    pub image: Option<String>,
    /// A directory, or a URL that the builder fetches.
    pub context: String,
    /// The path of the Dockerfile, relative to the context.
    pub dockerfile: Option<String>,
    /// The text of a Dockerfile, used instead of a file.
    pub dockerfile_inline: Option<String>,
    /// The build arguments as written. One without a value is empty here.
    pub args: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub target: Option<String>,
    pub network: Option<String>,
    pub cache_from: Vec<String>,
    pub extra_hosts: Vec<String>,
    pub pull: bool,
    pub no_cache: bool,
}

impl Build {
    /// Returns true if both services can share one image: they build the same thing, and publish it
    /// to the same repository or to none.
    pub fn is_same_image(&self, other: &Self) -> bool {
        let anonymous = |build: &Self| Self {
            service: String::new(),
            image: build.repository(),
            ..build.clone()
        };

        anonymous(self) == anonymous(other)
    }

    /// Returns the path of the Dockerfile in the context, in which `exists` looks for a file.
    pub fn dockerfile_name(&self, exists: impl Fn(&str) -> bool) -> &str {
        let [usual, fallback] = DEFAULT_DOCKERFILES;

        match self.dockerfile.as_deref() {
            Some(name) => name,
            None if !exists(usual) && exists(fallback) => fallback,
            None => usual,
        }
    }

    /// Returns the repository to publish the image to, if `image:` names a registry.
    pub fn repository(&self) -> Option<String> {
        repository_with_registry(self.image.as_deref()?)
    }

    /// Returns true if `image:` has a tag or a digest, and so selects an image without a build.
    pub fn selects_image(&self) -> bool {
        let name = self
            .image
            .as_deref()
            .and_then(|image| image.rsplit('/').next());

        name.is_some_and(|name| name.contains([':', '@']))
    }

    /// Returns true if `image:` names one exact image, which therefore replaces an earlier build.
    /// It does so with a digest, or with a tag of the form that builds use.
    pub fn pins_image(&self) -> bool {
        self.image
            .as_deref()
            .is_some_and(|image| image.contains('@') || self.produces(image))
    }

    /// Checks that `image:` can take the place of a build that has never run.
    ///
    /// # Errors
    ///
    /// `validation_failed` if it names no registry. Such a name is usually a local one, and anyone
    /// may own it on Docker Hub.
    pub fn require_registry(&self) -> Result<(), Error> {
        match &self.image {
            Some(image) if self.repository().is_none() && !self.pins_image() => {
                let message = format!(
                    "service \"{}\" has no built image to keep; deploy without --no-build, or pass \
                     --pull to run \"{image}\" from Docker Hub",
                    self.service
                );
                Err(Error::invalid("--no-build", message))
            }
            _ => Ok(()),
        }
    }

    /// Returns true if an earlier build of this service can have produced the name `image`. A
    /// promoted image keeps the name of the deployment that it was built for.
    pub fn produces(&self, image: &str) -> bool {
        let Some((name, tag)) = image.rsplit_once(':') else {
            return false;
        };
        let is_image_id = tag.len() == 12 && tag.bytes().all(|byte| byte.is_ascii_hexdigit());

        is_image_id
            && match self.repository() {
                Some(repository) => name == repository,
                None => name.starts_with("jaco/"),
            }
    }
}

/// Returns true if `path` is the `build` key of a service that has its built image.
pub(super) fn is_built(builds: Builds<'_>, path: &str) -> bool {
    let Builds::Done(images) = builds else {
        return false;
    };

    let services = Path::Key(&Path::Root, "services");
    images
        .keys()
        .any(|service| Path::Key(&Path::Key(&services, service), "build").to_string() == path)
}

/// Sets `image:` to the built image for each service with `build:`, and for other services that
/// refer to it by one of its [`image_names`].
pub(super) fn fill(document: &mut YamlNode, builds: Builds<'_>, project: Option<&str>) {
    let built = match builds {
        Builds::Done(images) => built_by_name(document, images, project),
        Builds::Refused | Builds::Assumed => Vec::new(),
    };
    for entry in document.section_mut("services") {
        let Some(service) = entry.value.as_mapping_mut() else {
            continue;
        };
        fill_steps(service, &built);

        let Some(build) = service.get("build").filter(|node| !node.is_null()) else {
            if let Some((at, image)) = find_built(service, &built) {
                set_built(service, image, at);
            }
            continue;
        };
        let at = build.at;
        match builds {
            Builds::Refused => {}
            Builds::Assumed => {
                if service.get("image").is_none_or(YamlNode::is_empty) {
                    service.set("image", at, YamlNode::text(ASSUMED_IMAGE, at));
                }
            }
            Builds::Done(images) => {
                if let Some(image) = images.get(&entry.key) {
                    set_built(service, image, at);
                }
            }
        }
    }
}

/// Does the same for the steps of `pre_start`.
fn fill_steps(service: &mut Mapping, built: &[(Reference, &str)]) {
    let entry = service
        .entries
        .iter_mut()
        .find(|entry| entry.key == "pre_start");
    let Some(Value::Sequence(steps)) = entry.map(|entry| &mut entry.value.value) else {
        return;
    };

    for step in steps.iter_mut().filter_map(YamlNode::as_mapping_mut) {
        if let Some((at, image)) = find_built(step, built) {
            step.set("image", at, YamlNode::text(image, at));
        }
    }
}

/// Returns the names with which docker compose tags the image that it builds for a service.
pub(super) fn image_names(service: &YamlEntry, project: Option<&str>) -> Vec<Reference> {
    let image = service.value.get("image").and_then(YamlNode::as_text);
    let mut names = match (image.filter(|image| !image.is_empty()), project) {
        (Some(image), _) => vec![Reference::parse(image)],
        // Version 1 of docker compose used the underscore.
        (None, Some(project)) => ['-', '_']
            .iter()
            .map(|separator| Reference::parse(&format!("{project}{separator}{}", service.key)))
            .collect(),
        (None, None) => Vec::new(),
    };

    if let Some(build) = service.value.get("build") {
        let tags = build.items("tags").iter().filter_map(YamlNode::as_text);
        names.extend(tags.map(Reference::parse));
    }
    names
}

/// Pairs each of the [`image_names`] with the image that was built for it.
fn built_by_name<'a>(
    document: &YamlNode,
    images: &'a BTreeMap<String, String>,
    project: Option<&str>,
) -> Vec<(Reference, &'a str)> {
    let mut built = Vec::new();
    for service in document.section("services") {
        if let Some(image) = images.get(&service.key) {
            let names = image_names(service, project).into_iter();
            built.extend(names.map(|name| (name, image.as_str())));
        }
    }
    built
}

/// Returns the position of a container's `image:`, and the built image that it refers to.
fn find_built<'a>(container: &Mapping, built: &[(Reference, &'a str)]) -> Option<(At, &'a str)> {
    let written = container.get("image")?;
    let wanted = Reference::parse(written.as_text()?);
    let (_, image) = built.iter().rfind(|(name, _)| *name == wanted)?;

    Some((written.at, *image))
}

fn set_built(service: &mut Mapping, image: &str, at: At) {
    service.set("image", at, YamlNode::text(image, at));
    // An image that was pushed directly to the nodes cannot be pulled.
    if repository_with_registry(image).is_none() {
        service.set("pull_policy", at, YamlNode::text("never", at));
    }
}
