use serde::{Deserialize, Serialize};

use crate::v3::id::DeploymentName;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Digest {
    Index(String),
    Loaded(String),
}

impl Digest {
    pub fn reference(&self, image: &str) -> String {
        match self {
            Digest::Index(digest) => format!("{image}@{digest}"),
            Digest::Loaded(id) => id.clone(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    pub repository: String,
    pub tag: Option<String>,
    pub digest: Option<String>,
}

impl Reference {
    pub fn parse(text: &str) -> Self {
        let (name, digest) = match text.split_once('@') {
            Some((name, digest)) => (name, Some(digest.to_owned())),
            None => (text, None),
        };
        let last = name.rfind('/').map_or(0, |slash| slash + 1);
        let (repository, tag) = match name[last..].find(':') {
            Some(colon) => (&name[..last + colon], Some(&name[last + colon + 1..])),
            None => (name, None),
        };
        let hub = ["docker.io/", "index.docker.io/"];
        let short = hub.iter().find_map(|hub| repository.strip_prefix(hub));
        let repository = short.unwrap_or(repository);
        let tag = tag.or(digest.is_none().then_some("latest"));
        Self {
            repository: repository
                .strip_prefix("library/")
                .unwrap_or(repository)
                .to_owned(),
            tag: tag.map(str::to_owned),
            digest,
        }
    }
}

pub(crate) fn built_for(image: &str) -> Option<DeploymentName> {
    let (deployment, rest) = image.strip_prefix("jaco/")?.split_once('/')?;
    let (service, tag) = rest.split_once(':')?;

    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let is_word = |word: &str| (1..=128).contains(&word.len()) && word.bytes().all(is_plain);
    [deployment, service, tag]
        .into_iter()
        .all(is_word)
        .then(|| DeploymentName::new(deployment))
}
