//! The team's git server, and its receiver of notifications.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::sources::{GitSource, SourceFailure};
use jaco_core::deployments::sources::CommitContext;
use jaco_core::deployments::sources::{CommitFiles, TreeEntry};
use jaco_core::hash::sha256_hex;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::git::GitClient;
use jaco_core::ports::webhook::WebhookReply;
use jaco_core::ports::{FileError, Webhook};
use serde_json::Value;

use super::files::AppFiles;
use super::state::StoryApp;

struct StoryCommit {
    id: String,
    entries: BTreeMap<String, TreeEntry>,
    texts: BTreeMap<&'static str, String>,
}

#[async_trait]
impl GitClient for StoryApp {
    async fn head(&self, _: &GitSource, _: Option<&[u8]>) -> Result<String, SourceFailure> {
        Ok(commit_id(self.lock().commits.len()))
    }

    async fn fetch(
        &self,
        _: &GitSource,
        _: Option<&[u8]>,
    ) -> Result<Box<dyn CommitFiles>, SourceFailure> {
        let state = self.lock();
        let no_branch = || SourceFailure::Unreachable("no such branch".to_owned());
        let files = AppFiles {
            features: &state.transcript.features,
            checkout: *state.commits.last().ok_or_else(no_branch)?,
        };

        let texts = BTreeMap::from([
            ("jaco.yaml", files.jaco()),
            ("compose.yaml", files.compose()),
        ]);
        let entries = texts
            .iter()
            .map(|(&path, text)| {
                (
                    path.to_owned(),
                    TreeEntry::new(0o100_644, text.len() as u64),
                )
            })
            .collect();
        Ok(Box::new(StoryCommit {
            id: commit_id(state.commits.len()),
            entries,
            texts,
        }))
    }

    async fn fetch_between(
        &self,
        _source: &GitSource,
        _credential: Option<&[u8]>,
        _known: &str,
    ) -> Result<Vec<Box<dyn CommitFiles>>, SourceFailure> {
        Ok(Vec::new())
    }

    fn pack(
        &self,
        _commit: Arc<dyn CommitFiles>,
        _context: CommitContext,
    ) -> Option<Box<dyn Archive>> {
        None
    }
}

fn commit_id(number: usize) -> String {
    format!("{:.40}", sha256_hex(number.to_string().as_bytes()))
}

impl CommitFiles for StoryCommit {
    fn id(&self) -> &str {
        &self.id
    }

    fn entries(&self) -> &BTreeMap<String, TreeEntry> {
        &self.entries
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
        let text = self.texts.get(path).ok_or(FileError::NotFound)?;
        Ok(text.clone().into_bytes())
    }
}

#[async_trait]
impl Webhook for StoryApp {
    async fn post(&self, _: &str, _: Option<&str>, json: String) -> Result<WebhookReply, String> {
        let message: Value = serde_json::from_str(&json).map_err(|error| error.to_string())?;
        let inbox = &mut self.lock().inbox;

        inbox.messages += 1;
        for incident in message["incidents"].as_array().into_iter().flatten() {
            let id = incident["id"].as_u64().ok_or("an incident has no ID")?;
            if incident["state"] == "begun" {
                inbox.open.insert(id, incident["problem"].to_string());
            } else {
                inbox.open.remove(&id);
            }
        }
        Ok(WebhookReply {
            status: 200,
            text: String::new(),
        })
    }
}
