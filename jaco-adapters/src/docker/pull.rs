//! Pulls images and reports their progress.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use bollard::models::CreateImageInfo;
use bollard::query_parameters::{CreateImageOptions, CreateImageOptionsBuilder};
use futures::StreamExt;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{PullProgress, RegistryLogin};

use super::engine::{DockerEngine, SHORT_TIMEOUT, no_answer};
use super::images::check_reference;
use super::registry::{credentials, failed};

/// Maximum time between progress events. Unpacking a large layer can produce none for minutes.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(600);

/// Pulls an image, calling `progress` as layers are downloaded.
pub(super) async fn pull(
    engine: &DockerEngine,
    image: &str,
    platform: Option<&str>,
    login: Option<&RegistryLogin>,
    progress: &(dyn Fn(PullProgress) + Send + Sync),
) -> Result<(), RuntimeError> {
    check_reference(image).map_err(|error| RuntimeError::Pull(error.to_string()))?;
    let docker = engine.client().await?.docker;
    // Ping first, so that a hung engine fails quickly instead of after the long timeout below.
    engine.within(SHORT_TIMEOUT, docker.ping()).await?;
    let options = Some(options(image, platform));
    let mut events = pin!(docker.create_image(options, None, login.map(credentials)));
    let mut layers = Layers::default();
    loop {
        let event = tokio::time::timeout(PROGRESS_TIMEOUT, events.next()).await;
        match event.map_err(|_| no_answer(PROGRESS_TIMEOUT))? {
            None => return Ok(()),
            Some(Ok(event)) => {
                if layers.apply(&event) {
                    progress(layers.progress());
                }
            }
            Some(Err(error)) => return Err(failed(error)),
        }
    }
}

fn options(image: &str, platform: Option<&str>) -> CreateImageOptions {
    // Without a tag, the engine would pull every tag of the repository. A digest is passed as the
    // tag.
    let options = CreateImageOptionsBuilder::new();
    let options = match image.split_once('@') {
        Some((name, digest)) => options.from_image(untagged(name)).tag(digest),
        None if untagged(image) == image => options.from_image(image).tag("latest"),
        None => options.from_image(image),
    };
    match platform {
        Some(platform) => options.platform(platform).build(),
        None => options.build(),
    }
}

fn untagged(name: &str) -> &str {
    let last = name.rfind('/').map_or(0, |slash| slash + 1);
    let colon = name[last..].find(':').map(|colon| last + colon);
    colon.map_or(name, |colon| &name[..colon])
}

/// The progress of each layer of a pull, by layer ID.
#[derive(Debug, Default)]
struct Layers(BTreeMap<String, Layer>);

#[derive(Debug, Default)]
struct Layer {
    done: bool,
    bytes_done: u64,
    bytes: u64,
}

impl Layers {
    /// Applies a progress event. Returns false if it does not concern a layer.
    fn apply(&mut self, event: &CreateImageInfo) -> bool {
        let (Some(id), Some(status)) = (&event.id, event.status.as_deref()) else {
            return false;
        };
        let known = self.0.contains_key(id);
        match status {
            "Pulling fs layer" | "Waiting" => {
                self.0.entry(id.clone()).or_default();
            }
            "Downloading" => self.downloading(id, event),
            "Download complete" | "Verifying Checksum" | "Extracting" if known => {
                self.change(id, |layer| layer.bytes_done = layer.bytes);
            }
            "Pull complete" | "Already exists" => self.change(id, |layer| {
                layer.bytes_done = layer.bytes;
                layer.done = true;
            }),
            _ => return false,
        }
        true
    }

    fn downloading(&mut self, id: &str, event: &CreateImageInfo) {
        let detail = event.progress_detail.clone().unwrap_or_default();
        let bytes = |value: Option<i64>| value.and_then(|value| u64::try_from(value).ok());
        self.change(id, |layer| {
            layer.bytes_done = bytes(detail.current).unwrap_or(layer.bytes_done);
            layer.bytes = bytes(detail.total)
                .unwrap_or(layer.bytes)
                .max(layer.bytes_done);
        });
    }

    fn change(&mut self, id: &str, change: impl FnOnce(&mut Layer)) {
        change(self.0.entry(id.to_owned()).or_default());
    }

    fn progress(&self) -> PullProgress {
        let count = |layers: usize| u32::try_from(layers).unwrap_or(u32::MAX);
        let layers = || self.0.values();
        PullProgress {
            layers_done: count(layers().filter(|layer| layer.done).count()),
            layers: count(self.0.len()),
            bytes_done: layers().map(|layer| layer.bytes_done).sum(),
            bytes: layers().map(|layer| layer.bytes).sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress_after(lines: &[&str]) -> PullProgress {
        let mut layers = Layers::default();
        for line in lines {
            layers.apply(&serde_json::from_str(line).unwrap());
        }
        layers.progress()
    }

    #[test]
    fn progress_counts_layers_and_bytes() {
        let mut lines = vec![
            r#"{"status": "Pulling from web", "id": "1"}"#,
            r#"{"status": "Pulling fs layer", "progressDetail": {}, "id": "a"}"#,
            r#"{"status": "Already exists", "progressDetail": {}, "id": "b"}"#,
            r#"{"id":"a","status":"Downloading","progressDetail":{"current":9,"total":40}}"#,
        ];
        let halfway = PullProgress {
            layers_done: 1,
            layers: 2,
            bytes_done: 9,
            bytes: 40,
        };
        assert_eq!(progress_after(&lines), halfway);
        lines.extend([
            r#"{"status": "Download complete", "progressDetail": {}, "id": "a"}"#,
            r#"{"status": "Extracting", "id": "a", "progressDetail": {"current": 5, "total": 9}}"#,
            r#"{"status": "Pull complete", "progressDetail": {}, "id": "a"}"#,
            r#"{"status": "Digest: sha256:00"}"#,
        ]);
        let end = PullProgress {
            layers_done: 2,
            bytes_done: 40,
            ..halfway
        };
        assert_eq!(progress_after(&lines), end);
    }

    #[test]
    fn untagged_image_defaults_to_latest() {
        let tag = |image| options(image, None).tag;
        assert_eq!(tag("web"), Some("latest".to_owned()));
        assert_eq!(tag("host:5000/web"), Some("latest".to_owned()));
        assert_ne!(tag("host:5000/web:1"), Some("latest".to_owned()));
        for image in ["host:5000/web@sha256:00", "host:5000/web:1@sha256:00"] {
            let options = options(image, None);
            assert_eq!(options.from_image, Some("host:5000/web".to_owned()));
            assert_eq!(options.tag, Some("sha256:00".to_owned()));
        }
    }
}
