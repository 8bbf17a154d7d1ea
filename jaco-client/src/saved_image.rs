//! Reads the output of `docker save`, in the formats of all supported engines and image stores.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::images::contents::{
    ImageContents, LayerBlob, LayerEncoding, MAX_DOCUMENT_BYTES, blob_path, layers_of_config,
};
use jaco_core::images::push::PART_BYTES;
use jaco_core::ports::container_runtime::Archive;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;

/// A directory for temporary files that is on a disk, whereas `/tmp` is often in memory.
const DISK_TEMP: &str = "/var/tmp";

/// Creates a file for the output of `docker save`. It has no name, and disappears when closed.
///
/// A file is needed because the list of layers comes after the layers themselves.
///
/// # Errors
///
/// Fails if no directory for temporary files is writable.
pub fn temporary_file() -> io::Result<File> {
    if std::env::var_os("TMPDIR").is_some() || !Path::new(DISK_TEMP).is_dir() {
        return tempfile::tempfile();
    }
    tempfile::tempfile_in(DISK_TEMP).or_else(|_| tempfile::tempfile())
}

/// One image in a saved archive.
pub struct SavedImage {
    file: Arc<Mutex<File>>,
    contents: ImageContents,
    /// The position of each layer in the file.
    layers: Vec<Range<u64>>,
}

/// An entry of `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedPaths {
    config: String,
    layers: Option<Vec<String>>,
}

impl SavedImage {
    /// Creates an image whose layers are at these positions of a file.
    pub fn new(file: File, contents: ImageContents, layers: Vec<Range<u64>>) -> Self {
        Self {
            file: Arc::new(Mutex::new(file)),
            contents,
            layers,
        }
    }

    /// Finds the image with the layers `diff_ids`, without reading those.
    ///
    /// # Errors
    ///
    /// Fails if the archive is malformed or lacks a part of that image.
    pub fn open(file: File, diff_ids: &[String]) -> io::Result<Self> {
        let mut archive = IndexedTar::new(file)?;
        let (config, paths) = archive.find_image(diff_ids)?;

        let mut contents = ImageContents {
            config,
            ..ImageContents::default()
        };
        let mut layers = Vec::new();
        for (path, diff_id) in paths.iter().zip(diff_ids) {
            let range = archive.position(path)?;
            let magic = read_range(
                &mut archive.file,
                range.start..range.end.min(range.start + 4),
            )?;

            // Before Docker 25, layers are uncompressed, and their paths are not digests.
            let digest = match path.strip_prefix("blobs/sha256/") {
                Some(hex) => format!("sha256:{hex}"),
                None => diff_id.clone(),
            };
            contents.layers.push(LayerBlob {
                digest,
                size: range.end - range.start,
                encoding: LayerEncoding::detect(&magic),
            });
            layers.push(range);
        }

        archive.add_manifest(&mut contents);
        Ok(Self::new(archive.file, contents, layers))
    }

    /// Returns everything but the bytes of the layers.
    pub fn contents(&self) -> &ImageContents {
        &self.contents
    }

    /// Returns the bytes of all layers but the first `skipped`. No chunk spans two layers.
    pub fn layers(&self, skipped: usize) -> Box<dyn Archive> {
        let chunks = self.layers.iter().skip(skipped).flat_map(|layer| {
            let starts = layer.clone().step_by(PART_BYTES);
            starts.map(|start| start..layer.end.min(start + PART_BYTES as u64))
        });

        Box::new(SavedLayers {
            file: Arc::clone(&self.file),
            chunks: chunks.collect::<Vec<_>>().into_iter(),
        })
    }
}

struct SavedLayers {
    file: Arc<Mutex<File>>,
    chunks: std::vec::IntoIter<Range<u64>>,
}

#[async_trait]
impl Archive for SavedLayers {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        let range = self.chunks.next()?;
        let file = Arc::clone(&self.file);

        let read = tokio::task::spawn_blocking(move || read_range(&mut file.lock(), range)).await;
        let read = read.unwrap_or_else(|error| Err(error.into()));
        Some(read.map_err(|error| format!("cannot read the saved image: {error}")))
    }
}

/// A tar archive with the position of each file.
struct IndexedTar {
    file: File,
    positions: BTreeMap<String, Range<u64>>,
    /// Before Docker 25, a repeated layer is a link to `../<directory>/layer.tar`.
    links: BTreeMap<String, String>,
}

impl IndexedTar {
    fn new(mut file: File) -> io::Result<Self> {
        let mut positions = BTreeMap::new();
        let mut links = BTreeMap::new();

        file.rewind()?;
        for entry in tar::Archive::new(&file).entries_with_seek()? {
            let entry = entry?;
            let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            if let Some(target) = entry.link_name_bytes() {
                let target = String::from_utf8_lossy(&target);
                links.insert(path, target.trim_start_matches("../").to_owned());
            } else {
                let start = entry.raw_file_position();
                positions.insert(path, start..start + entry.size());
            }
        }

        Ok(Self {
            file,
            positions,
            links,
        })
    }

    fn position(&self, path: &str) -> io::Result<Range<u64>> {
        let path = self.links.get(path).map_or(path, String::as_str);
        let position = self.positions.get(path).cloned();
        position.ok_or_else(|| io::Error::other(format!("the archive lacks {path}")))
    }

    fn document(&mut self, path: &str) -> io::Result<String> {
        let range = self.position(path)?;
        if range.end - range.start > MAX_DOCUMENT_BYTES as u64 {
            return Err(io::Error::other(format!("{path} exceeds 1 MiB")));
        }
        String::from_utf8(read_range(&mut self.file, range)?).map_err(io::Error::other)
    }

    /// Returns the configuration of an image, and the paths of its layers.
    fn find_image(&mut self, diff_ids: &[String]) -> io::Result<(String, Vec<String>)> {
        let images: Vec<SavedPaths> = serde_json::from_str(&self.document("manifest.json")?)?;
        for image in images {
            let config = self.document(&image.config)?;
            if layers_of_config(&config).map_err(io::Error::other)? == diff_ids {
                return Ok((config, image.layers.unwrap_or_default()));
            }
        }
        Err(io::Error::other("the image has changed during the push"))
    }

    /// Adds the image's manifest and index, if the archive has them.
    fn add_manifest(&mut self, contents: &mut ImageContents) {
        let entry_point = self.document("index.json").unwrap_or_default();
        for root in self.listed_in(&entry_point) {
            if contents.is_described_by(&root) {
                contents.manifest = Some(root);
                return;
            }

            let mut manifests = self.listed_in(&root).into_iter();
            if let Some(manifest) = manifests.find(|manifest| contents.is_described_by(manifest)) {
                contents.manifest = Some(manifest);
                contents.index = Some(root);
                return;
            }
        }
    }

    /// Returns the documents of an index. An archive may lack those of other platforms.
    fn listed_in(&mut self, index: &str) -> Vec<String> {
        let index: Value = serde_json::from_str(index).unwrap_or_default();
        let entries = index["manifests"].as_array().into_iter().flatten();
        entries
            .filter_map(|entry| self.document(&blob_path(entry["digest"].as_str()?)).ok())
            .collect()
    }
}

fn read_range(file: &mut File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let size = usize::try_from(range.end - range.start).map_err(io::Error::other)?;
    let mut bytes = vec![0; size];
    file.seek(SeekFrom::Start(range.start))?;
    file.read_exact(&mut bytes)?;
    Ok(bytes)
}
