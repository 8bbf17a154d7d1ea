//! A streamed archive in memory.

use std::collections::VecDeque;

use async_trait::async_trait;
use jaco_core::ports::container_runtime::Archive;

/// An archive that consists of these chunks.
pub struct FakeArchive(pub VecDeque<Result<Vec<u8>, String>>);

#[async_trait]
impl Archive for FakeArchive {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        self.0.pop_front()
    }
}
