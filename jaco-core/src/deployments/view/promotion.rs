//! The images that one deployment takes from another (`jaco deploy --images-from`).

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::cluster::releases::ReleaseEntry;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, ServiceName};
use crate::images::digests::step_images;
use crate::images::reference::{Digest, Reference};
use crate::manifest::annotations::SourceCommit;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::{Build, Bundle};
use crate::notice::Notice;
use crate::status::verdict::change;

/// The images of a revision that has rolled out completely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningImages {
    pub deployment: DeploymentName,
    pub revision: u64,
    commit: Option<SourceCommit>,
    images: BTreeMap<ServiceName, RunningImage>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
struct RunningImage {
    image: String,
    digest: Option<Digest>,
}

/// Returns the images of a deployment's current revision.
///
/// # Errors
///
/// `deployment_not_found`, or `validation_failed` if its last apply has not succeeded.
pub fn running_images(state: &ClusterState, name: &DeploymentName) -> Result<RunningImages, Error> {
    let deployment = state.deployment(name)?;
    let revision = deployment.current;

    if deployment.release().entry == ReleaseEntry::Reverted {
        return Err(refused(format!(
            "the last update of \"{name}\" was rolled back; deploy a working version there first"
        )));
    }
    if !change::is_complete(state, deployment) {
        return Err(refused(format!(
            "revision {revision} of \"{name}\" is not running completely; see `jaco status {name}`"
        )));
    }

    let images = deployment.spec().services.iter().map(|(service, spec)| {
        let running = RunningImage {
            image: spec.container.image.clone(),
            digest: spec.container.digest.clone(),
        };
        (service.clone(), running)
    });
    Ok(RunningImages {
        deployment: name.clone(),
        revision,
        commit: deployment.revision().bundle.facts.commit.clone(),
        images: images.collect(),
    })
}

impl RunningImages {
    /// Returns the image of each service with `build:`, unless it is the service's own `image:`.
    ///
    /// # Errors
    ///
    /// `validation_failed`, with the services that have no image here.
    pub fn built(&self, builds: &[Build]) -> Result<BTreeMap<String, String>, Error> {
        let mut built = BTreeMap::new();
        let mut missing = Vec::new();

        for build in builds {
            match self.images.get(build.service.as_str()) {
                Some(running) if build.image.as_ref() == Some(&running.image) => {}
                Some(running) if build.produces(&running.image) => {
                    built.insert(build.service.clone(), running.image.clone());
                }
                _ => missing.push(build.service.as_str()),
            }
        }

        if missing.is_empty() {
            return Ok(built);
        }
        Err(refused(format!(
            "\"{}\" runs no built image of {}; deploy these services there first",
            self.deployment,
            missing.join(", ")
        )))
    }

    /// Records in `bundle` the digest that each service of its `spec` must run. Returns notices.
    ///
    /// # Errors
    ///
    /// `validation_failed` if the files name another tag, an image has no digest, or no service
    /// would take its image from here.
    pub fn promote(
        &self,
        spec: &DeploymentSpec,
        bundle: &mut Bundle,
    ) -> Result<Vec<Notice>, Error> {
        let source = &self.deployment;
        let mut digests = BTreeMap::new();
        let mut notices = Vec::new();
        let mut mistakes = Vec::new();

        for (name, service) in &spec.services {
            let image = &service.container.image;
            let wanted = Reference::parse(image);
            let is_same_repository = |running: &&RunningImage| {
                Reference::parse(&running.image).repository == wanted.repository
            };
            let Some(running) = self.images.get(name).filter(is_same_repository) else {
                notices.push(Notice::ServiceNotPromoted {
                    name: name.clone(),
                    source: source.to_string(),
                    image: image.to_string(),
                });
                continue;
            };

            if Reference::parse(&running.image) != wanted {
                mistakes.push(format!(
                    "{name} has the image {image}, but {source} runs {}: use the same tag in both",
                    running.image
                ));
            } else if let Some(digest) = &running.digest {
                digests.insert(name.clone(), digest.clone());
            } else if wanted.digest.is_none() {
                mistakes.push(format!(
                    "{image} is not pinned in {source}: apply it there with --pull"
                ));
            }
        }

        if notices.len() == spec.services.len() {
            mistakes.push(format!("{source} runs no image of {}", spec.name));
        }
        if !mistakes.is_empty() {
            return Err(refused(mistakes.join("; ")));
        }

        if spec.name == *source {
            notices.push(Notice::PromotedToItself {
                source: source.to_string(),
            });
        }
        for image in step_images(spec) {
            notices.push(Notice::StepNotPromoted {
                image: image.to_string(),
            });
        }
        if let Some((theirs, ours)) = self.commit.as_ref().zip(bundle.facts.commit.clone())
            && (!theirs.has_same_id(&ours) || theirs.dirty)
        {
            notices.push(Notice::PromotedFromOtherCommit {
                source: source.to_string(),
                theirs: theirs.to_string(),
                ours: ours.to_string(),
            });
        }
        bundle.facts.promoted_images = digests;
        Ok(notices)
    }
}

fn refused(message: String) -> Error {
    Error::new(ErrorCode::ValidationFailed, message).with("field", "images_from")
}
