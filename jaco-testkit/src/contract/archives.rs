//! Builds and reads the streamed archives of the suites.

use jaco_core::ports::container_runtime::Archive;

use crate::fakes::FakeArchive;

/// Returns an archive that consists of these chunks.
pub(super) fn archive(chunks: &[Result<Vec<u8>, String>]) -> Box<dyn Archive> {
    Box::new(FakeArchive(chunks.iter().cloned().collect()))
}

/// Returns all bytes of an archive, or its first error.
pub(super) async fn read_to_end(mut archive: Box<dyn Archive>) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    while let Some(chunk) = archive.next().await {
        bytes.extend(chunk?);
    }
    Ok(bytes)
}
