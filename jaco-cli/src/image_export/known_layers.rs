//! The layers that this machine has exported before.
//!
//! An engine asks a registry for a layer by its compressed digest, which `docker inspect` does not
//! show. Losing this record only makes the next exports slower.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, fs};

use jaco_core::images::contents::LayerBlob;
use serde::{Deserialize, Serialize};

const FILE: &str = "layers.json";
const MAX_LAYERS: usize = 1_024;

/// The layers, most recently used first.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct KnownLayers(Vec<KnownLayer>);

#[derive(Serialize, Deserialize)]
struct KnownLayer {
    /// The digest under which the engine exported it.
    digest: String,
    diff_id: String,
    /// The form in which nodes receive it.
    blob: LayerBlob,
}

impl KnownLayers {
    pub(super) fn load() -> Self {
        let json = fs::read(directory().join(FILE)).unwrap_or_default();
        serde_json::from_slice(&json).unwrap_or_default()
    }

    pub(super) fn store(&self) {
        let json = serde_json::to_vec(self).expect("plain data can be serialized");
        let directory = directory();

        let written =
            fs::create_dir_all(&directory).and_then(|()| fs::write(directory.join(FILE), json));
        if let Err(error) = written {
            tracing::debug!(%error, "failed to record the exported layers");
        }
    }

    pub(super) fn add(&mut self, digest: &str, diff_id: &str, blob: &LayerBlob) {
        let layer = KnownLayer {
            digest: digest.to_owned(),
            diff_id: diff_id.to_owned(),
            blob: blob.clone(),
        };

        self.0.retain(|other| other.digest != digest);
        self.0.insert(0, layer);
        self.0.truncate(MAX_LAYERS);
    }

    /// Returns the layers that an engine need not push, by digest, or `None` if one of the first
    /// `skipped` is unknown. A layer that recurs above those is needed.
    pub(super) fn unneeded(
        &self,
        diff_ids: &[String],
        skipped: usize,
    ) -> Option<BTreeMap<String, LayerBlob>> {
        let (base, upper) = diff_ids.split_at_checked(skipped)?;
        let is_known = |diff_id: &String| self.0.iter().any(|layer| layer.diff_id == *diff_id);

        let unneeded = self
            .0
            .iter()
            .filter(|layer| base.contains(&layer.diff_id) && !upper.contains(&layer.diff_id))
            .map(|layer| (layer.digest.clone(), layer.blob.clone()));
        base.iter().all(is_known).then(|| unneeded.collect())
    }
}

fn directory() -> PathBuf {
    let named = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let default = || env::home_dir().unwrap_or_else(|| "/".into()).join(".cache");

    named
        .filter(|path| path.is_absolute())
        .unwrap_or_else(default)
        .join("jaco")
}

#[cfg(test)]
mod tests {
    use jaco_core::images::contents::LayerEncoding;

    use super::*;

    #[test]
    fn only_known_layers_that_no_node_needs_are_left_out() {
        let blob = LayerBlob {
            digest: String::new(),
            size: 1,
            encoding: LayerEncoding::Plain,
        };
        let mut known = KnownLayers::default();
        known.add("base.gz", "base", &blob);
        known.add("empty.gz", "empty", &blob);
        let image = ["base", "empty", "app", "empty"].map(str::to_owned);

        assert!(known.unneeded(&image, 0).unwrap().is_empty());
        assert!(known.unneeded(&image, 2).unwrap().keys().eq(["base.gz"]));
        assert_eq!(known.unneeded(&image, 3), None);
    }
}
